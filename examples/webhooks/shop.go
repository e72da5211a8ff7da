package main

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/rheohttp"
)

const tables = `
	CREATE TABLE orders (number INTEGER PRIMARY KEY);
	CREATE TABLE endpoints (name TEXT PRIMARY KEY, url TEXT NOT NULL, secret TEXT NOT NULL, enabled BOOLEAN NOT NULL)`

// attemptsUntilDisabled is low, so that you need not wait. With the default delays, 20 attempts take about 7 hours.
const attemptsUntilDisabled = 3

// longestWait is the age up to which an endpoint may defer an event without using its attempts, as with 429 or a maintenance page.
const longestWait = 3 * 24 * time.Hour

// Order is what customers get as the data of a webhook.
type Order struct {
	Number int `json:"number"`
}

// shop takes orders, and tells all endpoints about them:
//
//	your transaction → stream orders → group copier → stream webhooks, with the endpoint as the key → group sender → the customer
type shop struct {
	db               *sql.DB
	txs              rheo.Transactor[*sql.Tx]
	orders, webhooks *rheo.Stream
	copier, sender   *rheo.Group
	out              io.Writer
}

func newShop(ctx context.Context, db *sql.DB, client *rheo.Client, out io.Writer) (*shop, error) {
	s := &shop{db: db, txs: rheo.NewTransactor(db, db.BeginTx, nil), out: out}
	_, err := db.ExecContext(ctx, tables)
	if err != nil {
		return nil, err
	}
	if s.orders, err = client.EnsureStream(ctx, "orders", nil); err != nil {
		return nil, err
	}
	if s.webhooks, err = client.EnsureStream(ctx, "webhooks", &rheo.StreamConfig{MaxAge: 30 * 24 * time.Hour}); err != nil {
		return nil, err
	}
	if s.copier, err = s.orders.EnsureGroup(ctx, "copier", &rheo.GroupConfig{Ordering: rheo.OrderingPartition}); err != nil {
		return nil, err
	}
	s.sender, err = s.webhooks.EnsureGroup(ctx, "sender", &rheo.GroupConfig{
		Ordering:   rheo.OrderingKey,
		RatePerKey: rheo.Rate{Events: 20, Per: time.Second},
	})
	return s, err
}

// addEndpoint stores the URL that a customer has entered, and returns the secret to show to them.
func (s *shop) addEndpoint(ctx context.Context, name, url string) (secret string, err error) {
	secret = rheohttp.NewSecret()
	endpoint := rheohttp.Endpoint{URL: url, Secrets: []string{secret}}
	if err := endpoint.Check(); err != nil {
		return "", err
	}
	_, err = s.db.ExecContext(ctx, "INSERT INTO endpoints VALUES ($1, $2, $3, true)", name, url, secret)
	return secret, err
}

// placeOrder stores an order and publishes one event: both or neither.
func (s *shop) placeOrder(ctx context.Context, order Order) error {
	return s.txs.Run(ctx, func(tx *sql.Tx) error {
		if _, err := tx.ExecContext(ctx, "INSERT INTO orders VALUES ($1)", order.Number); err != nil {
			return err
		}
		placed := rheo.Event{Type: "order.placed", Payload: rheo.JSON(order)}
		return s.orders.AppendTx(ctx, s.txs.Tx(tx), placed)
	})
}

// copyEvent appends a copy of an event for each endpoint. Disabled ones get theirs, too, so that a replay can send what they have missed.
func (s *shop) copyEvent(ctx context.Context, tx *sql.Tx, d *rheo.Delivery, payload json.RawMessage) error {
	names, err := listEndpoints(ctx, tx)
	if err != nil {
		return err
	}
	var copies []rheo.Event
	for _, name := range names {
		copied := rheo.Event{ID: d.ID + "/" + name, Key: name, Type: d.Type, Timestamp: d.Timestamp, Payload: payload}
		copies = append(copies, copied.CausedBy(d.Event))
	}
	return s.webhooks.AppendTx(ctx, s.txs.Tx(tx), copies...)
}

func listEndpoints(ctx context.Context, tx *sql.Tx) (names []string, err error) {
	rows, err := tx.QueryContext(ctx, "SELECT name FROM endpoints")
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	for rows.Next() {
		var name string
		if err := rows.Scan(&name); err != nil {
			return nil, err
		}
		names = append(names, name)
	}
	return names, rows.Err()
}

// errOwnFailure delivers the event again without counting the attempt, because the customer has not caused the failure.
var errOwnFailure = rheo.Release(time.Second)

func (s *shop) findEndpoint(ctx context.Context, name string) (rheohttp.Endpoint, error) {
	var url, secret string
	err := s.db.QueryRowContext(ctx, "SELECT url, secret FROM endpoints WHERE name = $1 AND enabled", name).Scan(&url, &secret)
	if errors.Is(err, sql.ErrNoRows) {
		return rheohttp.Endpoint{}, rheohttp.ErrDisabled
	}
	if err != nil {
		fmt.Fprintf(s.out, "cannot read the endpoint %s: %v\n", name, err)
		return rheohttp.Endpoint{}, errOwnFailure
	}
	return rheohttp.Endpoint{URL: url, Secrets: []string{secret}}, nil
}

// disableDead disables an endpoint that is gone or keeps failing. Its event and all later ones are then finished without a request.
func (s *shop) disableDead(send rheo.Handler) rheo.Handler {
	send = rheohttp.LimitWaits(send, longestWait)
	return func(ctx context.Context, d *rheo.Delivery) error {
		failure := send(ctx, d)
		var reply *rheohttp.StatusError
		isGone := errors.As(failure, &reply) && reply.Status == http.StatusGone
		keepsFailing := isEndpointFailure(failure) && d.Attempt >= attemptsUntilDisabled && ctx.Err() == nil
		if !isGone && !keepsFailing {
			return failure
		}
		if _, err := s.db.ExecContext(ctx, "UPDATE endpoints SET enabled = false WHERE name = $1", d.Key); err != nil {
			return err
		}
		fmt.Fprintf(s.out, "disabled %s\n", d.Key) // tell the customer here
		return nil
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

// enableEndpoint enables an endpoint, and sends it all events since a time again.
func (s *shop) enableEndpoint(ctx context.Context, name string, since time.Time) (int64, error) {
	if _, err := s.db.ExecContext(ctx, "UPDATE endpoints SET enabled = true WHERE name = $1", name); err != nil {
		return 0, err
	}
	return s.sender.Replay(ctx, rheo.Filter{Keys: []string{name}, Since: since})
}
