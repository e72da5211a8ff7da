package cli

import (
	"errors"
	"os"

	"github.com/rheo-go/rheo/rheohttp"
)

// webhookSecretVariable has the secret, because other users of the machine can read flags.
const webhookSecretVariable = "RHEO_WEBHOOK_SECRET"

// prepareWebhook makes the handler for --webhook.
func (o *consumeOptions) prepareWebhook() (err error) {
	if o.webhookURL == "" {
		return nil
	}
	secret := os.Getenv(webhookSecretVariable)
	if secret == "" {
		return usagef("--webhook needs a secret that the service knows, too; make one with: export %s=whsec_$(openssl rand -base64 32)",
			webhookSecretVariable)
	}
	o.webhook, err = rheohttp.NewWebhook(o.webhookURL, secret, &rheohttp.WebhookOptions{Timeout: o.consumer.HandlerTimeout})
	return err
}

// isWebhookRejection reports whether the error comes from a service that has rejected its event.
func isWebhookRejection(err error) bool {
	status, ok := errors.AsType[*rheohttp.StatusError](err)
	return ok && status.Rejects()
}
