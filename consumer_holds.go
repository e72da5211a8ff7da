package rheo

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/consumer/breaker/circuits"
)

// This file reports the state of the circuit breakers, which internal/consumer/breaker implements.
//
// Stores persist a settings.StoredHold, so a new field of Hold must be added there too, or it won't appear in
// GroupInfo. Slow is not stored, but derived from Reason being circuits.SlowReason.

// Hold is an open circuit breaker: a consumer is deferring some events because similar ones are slow or keep
// failing. Deferred events get only spare concurrency slots, while other events are handled as usual. The breaker
// closes as soon as a deferred event succeeds quickly.
type Hold struct {
	Stream string `json:"stream"`
	Group  string `json:"group"`
	// Consumer is the process whose breaker is open. Each process has its own breakers.
	Consumer string `json:"consumer,omitempty"`
	// Kind says which events are deferred. Key is set for [HoldKey], and Type for [HoldType].
	Kind HoldKind `json:"kind,omitempty"`
	Key  string   `json:"key,omitempty"`
	Type string   `json:"type,omitempty"`
	// Slow is true if the events are not failing, but take so long that they need more than the spare concurrency
	// slots.
	Slow bool `json:"slow,omitempty"`
	// Reason is the last error before the breaker opened. If Slow is true, Reason just states that the calls are slow.
	Reason string    `json:"reason"`
	Since  time.Time `json:"since"`
	// More is the number of the process's holds that [GroupInfo] omits. It is set only on the last hold listed for
	// that process.
	More int `json:"more,omitempty"`
}

// explainHold completes a sentence whose subject is the deferred events.
func explainHold(h *Hold) string {
	if h.Slow {
		return "are slow: " + h.Reason
	}
	return "fail: " + h.Reason
}

// HoldKind identifies which events a [Hold] defers.
type HoldKind string

// The kinds of [Hold].
const (
	// HoldKey defers the events with one key.
	HoldKey HoldKind = "key"
	// HoldType defers the events of one type.
	HoldType HoldKind = "type"
	// HoldEverything defers all events.
	HoldEverything HoldKind = "everything"
	// HoldEarlier defers only the events left over from an earlier hold, which are still failing. New events are
	// handled as usual.
	HoldEarlier HoldKind = "earlier"
)

// Holds returns this process's open circuit breakers for keys and types, oldest first. [GroupInfo] lists the holds
// of every kind across all processes.
func (c *Client) Holds() []Hold {
	c.runs.mu.Lock()
	defer c.runs.mu.Unlock()
	var all []Hold
	for r := range c.runs.running {
		all = append(all, groupOf(r).describeHolds(r.ListHolds())...)
	}
	all = slices.DeleteFunc(all, func(h Hold) bool { return h.Kind != HoldKey && h.Kind != HoldType })
	slices.SortFunc(all, func(a, b Hold) int { return cmp.Or(a.Since.Compare(b.Since), cmp.Compare(a.Key+a.Type, b.Key+b.Type)) })
	return all
}

// HoldKeeper is an optional interface for a [Store] that reports the holds of all processes in [GroupInfo]. Without
// it, holds appear only in each process's own log.
type HoldKeeper interface {
	// SaveHolds replaces the holds that the process named by consumer has saved for a group. The store then lists the
	// new holds in [GroupInfo] until keepFor has elapsed.
	//
	// If holds is empty, SaveHolds removes that process's holds. If consumer is empty, SaveHolds removes the holds of
	// all processes, including holds that have expired. Package settings implements these rules.
	SaveHolds(ctx context.Context, stream, group, consumer string, holds []Hold, keepFor time.Duration) error
}

// eraseHolds deletes every process's stored circuit breaker records, because they contain keys and error messages.
// Running consumers will save theirs again.
func (g *Group) eraseHolds(ctx context.Context) error {
	err := g.stream.client.store.SaveHolds(ctx, g.stream.name, g.name, "", nil, 0)
	if errors.Is(err, ErrNotFound) {
		return nil
	}
	return err
}

func (g *Group) describeHolds(all []circuits.Hold) []Hold {
	described := make([]Hold, len(all))
	for i, one := range all {
		described[i] = Hold{
			Stream: g.stream.name, Group: g.name, Consumer: g.stream.client.process,
			Kind: HoldKind(one.Field), Reason: one.Reason, Since: one.Since, Slow: one.IsSlow,
		}
		switch one.Field {
		case circuits.Key:
			described[i].Key = one.Value
		case circuits.Type:
			described[i].Type = one.Value
		}
	}
	return described
}
