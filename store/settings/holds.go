package settings

import (
	"cmp"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/consumer/breaker/circuits"
)

// Each process records its open circuit breakers ("holds") in the group's document, so that any other process can
// display them. Because some stores read the document on every fetch, it lists only a few holds and just counts the
// rest.

// maxNamedHolds is how many holds the document lists. Even when that limit has been reached, each process may list one
// hold.
const maxNamedHolds = 20

// ProcessHolds lists one process's open circuit breakers.
type ProcessHolds struct {
	Consumer string `json:"consumer"`
	// Until is when the holds expire, in Unix microseconds on the store's clock.
	Until int64        `json:"until"`
	Holds []StoredHold `json:"holds"`
	// More is the number of holds omitted from the list.
	More int `json:"more,omitempty"`
}

// StoredHold contains the fields of a [rheo.Hold] that differ among one process's holds.
type StoredHold struct {
	Kind   rheo.HoldKind `json:"kind"`
	Key    string        `json:"key,omitempty"`
	Type   string        `json:"type,omitempty"`
	Reason string        `json:"reason"`
	Since  time.Time     `json:"since"`
}

// SaveHolds returns the edit for [rheo.HoldKeeper.SaveHolds], given the store's current time. An empty consumer
// removes the holds of all processes. It is not recorded as a configuration change.
func SaveHolds(consumer string, holds []rheo.Hold, now time.Time, keepFor time.Duration) GroupEdit {
	return func(g Group) (Group, error) {
		kept := slices.DeleteFunc(slices.Clone(g.Holds), func(p ProcessHolds) bool {
			return consumer == "" || p.Consumer == consumer || p.hasExpired(now)
		})
		if len(holds) == 0 && len(kept) == len(g.Holds) {
			return g, nil
		}
		if len(holds) > 0 {
			room := maxNamedHolds
			for _, other := range kept {
				room -= len(other.Holds)
			}
			kept = append(kept, newProcessHolds(consumer, holds, max(room, 1), now.Add(keepFor)))
		}
		slices.SortFunc(kept, func(a, b ProcessHolds) int { return cmp.Compare(a.Consumer, b.Consumer) })
		g.Holds = kept
		return g.encode()
	}
}

func newProcessHolds(consumer string, holds []rheo.Hold, room int, until time.Time) ProcessHolds {
	p := ProcessHolds{Consumer: consumer, Until: until.UnixMicro()}
	for i := range holds {
		h := &holds[i]
		p.More += h.More
		if i >= room {
			p.More++
			continue
		}
		p.Holds = append(p.Holds, StoredHold{
			Kind: h.Kind, Key: h.Key, Type: h.Type, Reason: shorten(h.Reason), Since: h.Since.UTC().Truncate(time.Microsecond),
		})
	}
	return p
}

func (p *ProcessHolds) hasExpired(now time.Time) bool { return p.Until <= now.UnixMicro() }

func (p *ProcessHolds) addTo(info *rheo.GroupInfo, now time.Time) {
	if p.hasExpired(now) || len(p.Holds) == 0 {
		return
	}
	for _, h := range p.Holds {
		info.Holds = append(info.Holds, rheo.Hold{
			Stream: info.Stream, Group: info.Name, Consumer: p.Consumer, Kind: h.Kind, Key: h.Key, Type: h.Type, Reason: h.Reason, Since: h.Since,
			Slow: h.Reason == circuits.SlowReason,
		})
	}
	info.Holds[len(info.Holds)-1].More = p.More
}
