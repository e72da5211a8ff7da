// Package rheohttp connects streams to services in any language, over HTTP. [NewWebhook] delivers the events of a group as signed requests to
// a service of yours, and [NewWebhooks] to the endpoints of your customers. [NewCloudEventsHandler] appends the events that it receives.
package rheohttp
