package main

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/rheohttp"
)

// Each tenant can have an endpoint, which hears of each decision about its orders:
//
//	stream orders → group copier → stream webhooks, with the tenant as the key → group sender → the endpoint

const (
	// attemptsUntilDisabled take about 7 hours.
	attemptsUntilDisabled = 20
	// longestWait is the age up to which an endpoint may defer an event without using its attempts, as with the status 429.
	longestWait = 3 * 24 * time.Hour
	// senders is high, because each slow endpoint occupies one handler.
	senders = 50
)

// errOwnFailure delivers the event again without counting the attempt, because the tenant has not caused the failure.
var errOwnFailure = rheo.Release(time.Second)

// setEndpoint stores and enables the URL of a tenant, and returns a new secret. If the URL is not valid, the error is [rheo.ErrInvalid].
func (s *shop) setEndpoint(ctx context.Context, tenant, url string) (secret string, err error) {
	secret = rheohttp.NewSecret()
	endpoint := rheohttp.Endpoint{URL: url, Secrets: []string{secret}}
	if err := endpoint.Check(); err != nil {
		return "", err
	}
	_, err = s.pool.Exec(ctx, `INSERT INTO endpoints (tenant, url, secret, enabled) VALUES ($1, $2, $3, true)
		ON CONFLICT (tenant) DO UPDATE SET url = $2, secret = $3, enabled = true`, tenant, url, secret)
	return secret, err
}

func (s *shop) addCopier(ctx context.Context) error {
	handler := Decided.Handle(rheo.InTx(s.txs, s.copyDecision))
	copier, err := s.orders.EnsureGroup(ctx, "copier", &rheo.GroupConfig{
		Filter:   rheo.FilterFor(handler),
		Ordering: rheo.OrderingKey,
		Revision: 1,
	})
	if err != nil {
		return err
	}
	s.addConsumer(copier, rheo.Route(handler), databaseHandlers)
	return nil
}

// copyDecision also copies for a tenant without an endpoint, so that a replay can send what it has missed.
func (s *shop) copyDecision(ctx context.Context, tx pgx.Tx, d *rheo.Delivery, decision Decision) error {
	copied := rheo.Event{ID: d.ID + "/webhook", Key: decision.Tenant, Type: d.Type, Timestamp: d.Timestamp, Payload: d.Payload}
	return s.webhooks.AppendTx(ctx, s.txs.Tx(tx), copied.CausedBy(d.Event))
}

func (s *shop) addSender(ctx context.Context) error {
	sender, err := s.webhooks.EnsureGroup(ctx, "sender", &rheo.GroupConfig{
		Ordering:   rheo.OrderingKey,
		RatePerKey: rheo.Rate{Events: 20, Per: time.Second},
		Revision:   1,
	})
	if err != nil {
		return err
	}
	send, err := rheohttp.NewWebhooks(s.findEndpoint, &rheohttp.WebhooksOptions{UserAgent: "Shop-Webhooks/1.0", AllowAddress: s.allowAddress})
	if err != nil {
		return err
	}
	s.addConsumer(sender, s.disableDead(rheohttp.LimitWaits(send, longestWait)), senders)
	return nil
}

func (s *shop) findEndpoint(ctx context.Context, tenant string) (rheohttp.Endpoint, error) {
	var url, secret string
	err := s.pool.QueryRow(ctx, "SELECT url, secret FROM endpoints WHERE tenant = $1 AND enabled", tenant).Scan(&url, &secret)
	if errors.Is(err, pgx.ErrNoRows) {
		return rheohttp.Endpoint{}, rheohttp.ErrDisabled
	}
	if err != nil {
		slog.ErrorContext(ctx, "cannot read an endpoint", "tenant", tenant, "error", err)
		return rheohttp.Endpoint{}, errOwnFailure
	}
	return rheohttp.Endpoint{URL: url, Secrets: []string{secret}}, nil
}

// disableDead disables an endpoint that is gone or keeps failing. Its event and all later ones are then finished without a request.
func (s *shop) disableDead(send rheo.Handler) rheo.Handler {
	return func(ctx context.Context, d *rheo.Delivery) error {
		failure := send(ctx, d)
		var reply *rheohttp.StatusError
		isGone := errors.As(failure, &reply) && reply.Status == http.StatusGone
		keepsFailing := isEndpointFailure(failure) && d.Attempt >= attemptsUntilDisabled && ctx.Err() == nil
		if !isGone && !keepsFailing {
			return failure
		}
		_, err := s.pool.Exec(ctx, "UPDATE endpoints SET enabled = false WHERE tenant = $1", d.Key)
		return err
	}
}

// isEndpointFailure reports whether an error may mean that the endpoint is dead. An endpoint that rejects one event or asks for a pause is alive,
// unless its pauses do not end.
func isEndpointFailure(err error) bool {
	var reply *rheohttp.StatusError
	if errors.As(err, &reply) && !errors.Is(err, rheohttp.ErrWaitedTooLong) {
		return !reply.Rejects() && reply.Status != http.StatusTooManyRequests && reply.RetryAfter == 0
	}
	return err != nil && !errors.Is(err, errOwnFailure)
}
