package main

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"
	"time"

	standardwebhooks "github.com/standard-webhooks/standard-webhooks/libraries/go"
)

// kind says how the server of a customer behaves.
type kind string

const (
	healthy kind = "healthy"
	down    kind = "down" // ends the connection without a reply
	slow    kind = "slow" // answers after a second
	busy    kind = "busy" // answers every second request with 429
)

// customer plays the server of one customer.
type customer struct {
	name     string
	verifier *standardwebhooks.Webhook
	news     chan<- struct{} // receives a value after each request

	mu       sync.Mutex
	kind     kind
	requests int
	orders   int             // the number of the last order that has arrived
	delays   []time.Duration // from the transaction of each order to its arrival
	problem  error
}

// newCustomers returns 70 healthy customers, and 10 of each other kind.
func newCustomers(news chan<- struct{}) []*customer {
	kinds := append([]kind{down, slow, busy}, slices.Repeat([]kind{healthy}, 7)...)
	var all []*customer
	for i := range 100 {
		all = append(all, &customer{name: fmt.Sprint("customer-", i), kind: kinds[i%len(kinds)], news: news})
	}
	return all
}

func (c *customer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var event struct {
		Timestamp time.Time
		Data      Order
	}
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return // the sender has given up
	}
	if err := c.verifier.Verify(body, r.Header); err != nil || json.Unmarshal(body, &event) != nil {
		c.change(func() { c.problem = fmt.Errorf("%s has got a request that is not valid: %s", c.name, body) })
		w.WriteHeader(http.StatusUnauthorized)
		return
	}
	var behaves kind
	var isRefused bool
	c.change(func() {
		c.requests++
		behaves = c.kind
		isRefused = c.kind == busy && c.requests%2 == 0
	})
	switch {
	case behaves == down:
		panic(http.ErrAbortHandler)
	case behaves == slow:
		<-time.After(time.Second)
	case isRefused:
		w.Header().Set("Retry-After", "1")
		w.WriteHeader(http.StatusTooManyRequests)
		return
	}
	c.change(func() { c.takeOrder(event.Data, event.Timestamp) })
}

// takeOrder ignores an order that comes twice. The caller holds the lock.
func (c *customer) takeOrder(order Order, placed time.Time) {
	switch {
	case order.Number == c.orders+1:
		c.orders++
		c.delays = append(c.delays, time.Since(placed))
	case order.Number > c.orders:
		c.problem = fmt.Errorf("%s has got order %d after order %d", c.name, order.Number, c.orders)
	}
}

// change calls do under the lock, and then tells those who wait.
func (c *customer) change(do func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	do()
	select {
	case c.news <- struct{}{}:
	default:
	}
}

// state returns how the customer behaves, the delay of each order that has arrived, and what was wrong with a request.
func (c *customer) state() (kind, []time.Duration, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.kind, slices.Clone(c.delays), c.problem
}
