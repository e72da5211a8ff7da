package rheo

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/rheo-go/rheo/internal/consumer"
	"github.com/rheo-go/rheo/store"
)

// failedRuns has the error of each group whose last consumer has ended with one.
type failedRuns map[store.GroupName]error

// Ready returns nil if all consumers and receivers of the client run and reach the store. Use it for a readiness
// probe; package rheohttp has a handler for that. Otherwise the error names each group that does not work, and why.
//
// It returns [ErrClosed] while none runs, and after [Consumer.Run] has ended with an error, until that group runs
// again. A consumer that you have stopped does not count, nor one whose group was deleted while it ran.
func (c *Client) Ready() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	var errs []error
	for _, err := range c.failedRuns {
		errs = append(errs, err)
	}
	for r := range c.running {
		if err := checkHealth(r); err != nil {
			errs = append(errs, err)
		}
	}
	if len(errs) == 0 && len(c.running) == 0 {
		return fmt.Errorf("rheo: %w: no consumer or receiver runs", ErrClosed)
	}
	slices.SortFunc(errs, func(a, b error) int { return strings.Compare(a.Error(), b.Error()) })
	return errors.Join(errs...)
}

func checkHealth(r *consumer.Run) error {
	return groupOf(r).wrapError("consume", r.Health.Status(r).Err)
}

// noteEnd remembers for Ready that a run has ended with an error.
func (c *Client) noteEnd(r *consumer.Run, err error) {
	wasDeleted := errors.Is(err, ErrNotFound) && r.HasFoundGroup()
	if err == nil || wasDeleted || r.IsDrain() {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.failedRuns[r.Name] = checkHealth(r)
}
