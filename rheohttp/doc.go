// Package rheohttp connects streams to services in any language, over HTTP. [NewWebhook] delivers the events of a group as signed requests,
// and [NewCloudEventsHandler] appends the events that it receives.
package rheohttp
