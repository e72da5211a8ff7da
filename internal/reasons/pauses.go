package reasons

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/wording"
	"github.com/rheo-go/rheo/store"
)

// A retry, a replay or a redrive only makes events due, and a paused group or key still doesn't get them. Whatever
// advises such an action, or reports its result, asks Pauses what stands in the way.

// briefThrottle is how soon a throttle must end to be not worth mentioning.
const briefThrottle = 5 * time.Second

// Pauses holds the pauses and throttles that keep a group from getting events that are due.
type Pauses struct {
	// Group is the pause of the whole group, or else its throttle, or else empty.
	Group rheo.LimitKind
	// Keys lists the keys that are paused or throttled.
	Keys []rheo.Limit

	ordersPartitions bool
}

// FindPauses takes a result of [rheo.Group.Limits], which may be nil.
func FindPauses(g *rheo.GroupInfo, limits []rheo.Limit, now time.Time) Pauses {
	p := Pauses{ordersPartitions: g.Config.Ordering == rheo.OrderingPartition}
	groupThrottle := rheo.Limit{Kind: rheo.LimitThrottle, Until: g.ThrottledUntil}
	for _, l := range append([]rheo.Limit{groupThrottle}, limits...) {
		isLongThrottle := l.Kind == rheo.LimitThrottle && l.Until.Sub(now) >= briefThrottle
		switch {
		case l.Kind != rheo.LimitPause && !isLongThrottle:
		case l.Key == "":
			p.Group = l.Kind
		default:
			p.Keys = append(p.Keys, l)
		}
	}
	if g.Paused != "" {
		p.Group = rheo.LimitPause
	}
	return p
}

// ReadPauses reads the limits of the group that info describes. It ignores errors, because a note is not worth failing
// for.
func ReadPauses(ctx context.Context, group *rheo.Group, info *rheo.GroupInfo) Pauses {
	var limits []rheo.Limit
	if info.HasLimits {
		limits, _ = group.Limits(ctx, store.MaxBatch)
	}
	return FindPauses(info, limits, time.Now())
}

// OfKeys returns the pauses of the group and of the given keys. With no keys, as when they are unknown, it returns all.
func (p Pauses) OfKeys(keys ...string) Pauses {
	if len(keys) == 0 {
		return p
	}
	isWanted := make(map[string]bool)
	for _, key := range keys {
		isWanted[key] = true
	}
	p.Keys = slices.DeleteFunc(slices.Clone(p.Keys), func(l rheo.Limit) bool { return !isWanted[l.Key] })
	return p
}

// Delaying is like OfKeys, for events that may have to queue behind others. In an ordered partition, any paused key can
// hold them up.
func (p Pauses) Delaying(keys ...string) Pauses {
	if p.ordersPartitions {
		return p
	}
	return p.OfKeys(keys...)
}

// DelayingLetters returns the pauses that hold back the dead letters once they are redriven.
func (p Pauses) DelayingLetters(letters []rheo.DeadLetter) Pauses {
	if len(letters) == 0 {
		return Pauses{}
	}
	keys := make([]string, len(letters))
	for i := range letters {
		keys[i] = letters[i].Key
	}
	return p.Delaying(keys...)
}

// OfGroup leaves out the pauses of keys.
func (p Pauses) OfGroup() Pauses { return Pauses{Group: p.Group} }

// WithoutGroup leaves out the pause of the whole group.
func (p Pauses) WithoutGroup() Pauses {
	p.Group = ""
	return p
}

// HasPausedKey reports whether the key has a pause of its own. A throttle doesn't count.
func (p Pauses) HasPausedKey(key string) bool {
	return slices.ContainsFunc(p.Keys, func(l rheo.Limit) bool { return l.Key == key && l.Kind == rheo.LimitPause })
}

// IsEmpty reports whether nothing is paused or throttled.
func (p Pauses) IsEmpty() bool { return p.Group == "" && len(p.Keys) == 0 }

// String says in full sentences what has to wait. It is "" if nothing is paused or throttled.
func (p Pauses) String() string {
	var sentences []string
	switch p.Group {
	case rheo.LimitPause:
		sentences = append(sentences, "The group is paused, so it gets nothing until the pause ends.")
	case rheo.LimitThrottle:
		sentences = append(sentences, "A handler has throttled the group, so it gets nothing until the throttle ends or you resume it.")
	}
	switch paused := p.quoteKeys(rheo.LimitPause); {
	case len(paused) == 1:
		sentences = append(sentences, "The key "+paused[0]+" is paused, so its events wait until the pause ends.")
	case len(paused) > 1:
		sentences = append(sentences, "The keys "+joinKeys(paused)+" are paused, so their events wait until the pauses end.")
	}
	switch throttled := p.quoteKeys(rheo.LimitThrottle); {
	case len(throttled) == 1:
		sentences = append(sentences, "A handler has throttled the key "+throttled[0]+", so its events wait until the throttle ends.")
	case len(throttled) > 1:
		sentences = append(sentences, "Handlers have throttled the keys "+joinKeys(throttled)+", so their events wait until the throttles end.")
	}
	if p.ordersPartitions && len(p.Keys) > 0 {
		sentences = append(sentences, "So do the events behind them in their partition.")
	}
	return strings.Join(sentences, " ")
}

func (p Pauses) quoteKeys(kind rheo.LimitKind) (keys []string) {
	for _, l := range p.Keys {
		if l.Kind == kind {
			keys = append(keys, wording.QuoteKey(l.Key))
		}
	}
	return keys
}

// KeyToResume returns the argument for "rheo group resume --key". It is a placeholder for an erased key, because only
// the operator knows that key's name.
func KeyToResume(key string) string {
	if key == wording.ErasedKey {
		return "KEY"
	}
	return key
}
