package cli

import (
	"errors"
	"log/slog"
	"os"
	"time"

	"github.com/rheo-go/rheo/rheohttp"
	"github.com/rheo-go/rheo/store"
)

// webhookSecretVariable has the secret, because other users of the machine can read flags.
const webhookSecretVariable = "RHEO_WEBHOOK_SECRET"

// prepareWebhook makes the handler for --webhook.
func (o *consumeOptions) prepareWebhook(logger *slog.Logger) (err error) {
	if o.webhookURL == "" {
		return nil
	}
	secret := os.Getenv(webhookSecretVariable)
	if secret == "" {
		return usagef("--webhook needs a secret shared with the service; generate one with: export %s=whsec_$(openssl rand -base64 32)",
			webhookSecretVariable)
	}
	o.webhook, err = rheohttp.NewWebhook(o.webhookURL, secret, &rheohttp.WebhookOptions{Timeout: o.consumer.HandlerTimeout, Logger: logger})
	return err
}

// isWebhookRejection reports whether the error comes from a service that has rejected its event.
func isWebhookRejection(err error) bool {
	status, ok := errors.AsType[*rheohttp.StatusError](err)
	return ok && status.Rejects()
}

// isRelease reports whether the event comes again without losing an attempt, as after the status 429.
func isRelease(err error) bool {
	var asked interface {
		Outcome() (store.Outcome, time.Duration)
	}
	if !errors.As(err, &asked) {
		return false
	}
	outcome, _ := asked.Outcome()
	return outcome == store.Release
}
