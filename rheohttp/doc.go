// Package rheohttp connects streams over HTTP to services that cannot import Rheo, because they are written in
// another language or belong to your customers. [NewWebhook] delivers a group's events as signed requests to one of
// your own services, and [NewWebhooks] delivers them to your customers' endpoints. [NewCloudEventsHandler] appends
// the events that it receives, and [NewReadinessHandler] serves a readiness probe.
//
// For example, this posts the billing group's events to a service, following the group's retry policy and ordering:
//
//	handler, err := rheohttp.NewWebhook("https://billing.example.com/events", secret, nil)
//	if err != nil {
//		return err
//	}
//	return rheo.NewConsumer(billing, handler, nil).Run(ctx)
package rheohttp
