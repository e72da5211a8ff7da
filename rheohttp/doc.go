// Package rheohttp is for services that cannot import Rheo, because they are written in another language or belong to your
// customers. It connects them to streams over HTTP. [NewWebhook] delivers the events of a group as signed requests to a service of
// yours, and [NewWebhooks] to the endpoints of your customers. [NewCloudEventsHandler] appends the events that it receives.
//
// For example, this posts each event of the group billing to a service, with the retries and the order of that group:
//
//	handler, err := rheohttp.NewWebhook("https://billing.example.com/events", secret, nil)
//	if err != nil {
//		return err
//	}
//	return rheo.NewConsumer(billing, handler, nil).Run(ctx)
package rheohttp
