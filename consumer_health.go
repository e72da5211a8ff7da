package rheo

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rheo-go/rheo/internal/consumer"
)

// Health is reported from this process's memory, without calling the store.

// Health is the status of a consumer or receiver in this process.
type Health struct {
	Stream string `json:"stream"`
	Group  string `json:"group"`
	// Err is nil if the consumer is running and its calls to the store are succeeding. It is [ErrClosed] if the
	// consumer is not running.
	Err error `json:"-"`
	// ErrText is the message of Err, for JSON.
	ErrText string `json:"error,omitempty"`
	// Since is when Err last changed between nil and non-nil.
	Since time.Time `json:"since"`
	// InFlight is the number of events that this process has leased.
	InFlight int `json:"in_flight"`
	// HandlerTime is the average time spent handling an event, over the last few hundred events, including handlers
	// that are still running. It is 0 until the handler first returns, and always 0 for a receiver.
	HandlerTime time.Duration `json:"handler_time,omitempty"`
}

// Ready returns nil if all of the client's consumers and receivers are running and can reach the store. Otherwise
// the error names each affected group and the reason. Use it for a readiness probe; package rheohttp provides an
// HTTP handler for one.
//
// Ready returns [ErrClosed] while no consumer or receiver is running. It also returns ErrClosed after [Consumer.Run]
// has failed, until the affected group is running again. Ready ignores consumers that you stopped yourself, and those
// whose group was deleted while they were running.
func (c *Client) Ready() error {
	c.runs.mu.Lock()
	defer c.runs.mu.Unlock()
	var errs []error
	for _, err := range c.runs.failed {
		errs = append(errs, err)
	}
	for r := range c.runs.running {
		if err := checkHealth(r); err != nil {
			errs = append(errs, err)
		}
	}
	if len(errs) == 0 && len(c.runs.running) == 0 {
		return fmt.Errorf("rheo: %w: no consumer or receiver is running", ErrClosed)
	}
	slices.SortFunc(errs, func(a, b error) int { return strings.Compare(a.Error(), b.Error()) })
	return errors.Join(errs...)
}

func checkHealth(r *consumer.Run) error {
	return groupOf(r).wrapError("consume", r.Health.Status(r).Err)
}

// Consumers describes the consumers and receivers running in this process, sorted by stream and group. Use it for a
// health endpoint that shows all of them. For a readiness probe, use [Client.Ready].
func (c *Client) Consumers() []Health {
	c.runs.mu.Lock()
	defer c.runs.mu.Unlock()
	all := make([]Health, 0, len(c.runs.running))
	for r := range c.runs.running {
		all = append(all, describeHealth(groupOf(r), r.Health, r))
	}
	slices.SortFunc(all, func(a, b Health) int {
		return cmp.Or(cmp.Compare(a.Stream, b.Stream), cmp.Compare(a.Group, b.Group))
	})
	return all
}

// describeHealth accepts a nil r for a consumer or receiver that is not running.
func describeHealth(g *Group, h *consumer.Health, r *consumer.Run) Health {
	s := h.Status(r)
	described := Health{Err: s.Err, Since: s.Since, InFlight: s.InFlight, HandlerTime: s.HandlerTime}
	if s.Err != nil {
		described.ErrText = s.Err.Error()
	}
	if g != nil {
		described.Stream = g.stream.name
		described.Group = g.name
	}
	return described
}
