package cli

import (
	"errors"
	"log/slog"
	"os"
	"time"

	"github.com/rheo-go/rheo/rheohttp"
	"github.com/rheo-go/rheo/store"
)

// The secret comes from the environment, because other users of the machine can see command-line flags.
const webhookSecretVariable = "RHEO_WEBHOOK_SECRET"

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

func isWebhookRejection(err error) bool {
	status, ok := errors.AsType[*rheohttp.StatusError](err)
	return ok && status.Rejects()
}

// isRelease reports whether err releases the event for redelivery without using up an attempt, as HTTP 429 does.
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
