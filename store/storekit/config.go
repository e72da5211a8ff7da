package storekit

import (
	"cmp"
	"fmt"
	"reflect"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/changes"
	"github.com/rheo-go/rheo/internal/match"
)

// Programs call EnsureStream and EnsureGroup at each start, often with only a few fields set. This file decides what
// the settings are afterwards, for all stores. For example, a group has MaxAttempts 5 and MaxPerKey 2, and the call has
// only MaxAttempts 10. The result has MaxAttempts 10 and MaxPerKey 2.
//
// Package settings may then widen the filter. It also passes each stored group to MergeGroupConfig as a new one, to
// fill in defaults. So a new error there can make stored groups unreadable.

// MergeStreamConfig computes a stream's configuration for EnsureStream. Pass nil as existing for a new stream. Zero
// fields in wanted keep their existing values, and nothing changes if wanted sets a Revision that is not higher
// than the existing one. It returns [rheo.ErrConflict] if wanted has a different number of partitions, or an index
// that the stream lacks.
func MergeStreamConfig(existing *rheo.StreamConfig, wanted rheo.StreamConfig) (rheo.StreamConfig, error) {
	var merged rheo.StreamConfig
	if existing == nil {
		merged.Partitions = cmp.Or(wanted.Partitions, 1)
		merged.IndexKeys = wanted.IndexKeys
	} else {
		merged = *existing
		if err := keepSetting("Partitions", existing.Partitions, wanted.Partitions); err != nil {
			return merged, err
		}
		if err := keepSetting("IndexKeys", existing.IndexKeys, wanted.IndexKeys); err != nil {
			return merged, err
		}
		if isApplied(existing.Revision, wanted.Revision) {
			return merged, nil
		}
	}
	merged.Revision = max(merged.Revision, wanted.Revision)
	merged.MaxAge = mergeLimit(merged.MaxAge, wanted.MaxAge)
	merged.MaxEvents = mergeLimit(merged.MaxEvents, wanted.MaxEvents)
	merged.AbandonedAfter = mergeLimit(merged.AbandonedAfter, wanted.AbandonedAfter)
	return merged, nil
}

// isApplied reports whether the settings of the wanted revision, or of a later one, were applied before.
func isApplied(existing, wanted int) bool { return wanted > 0 && wanted <= existing }

// mergeLimit returns the new value of a limit. A negative one means that there is no limit, which is stored as 0.
func mergeLimit[T ~int | ~int64](existing, wanted T) T {
	if wanted == 0 {
		return existing
	}
	return max(0, wanted)
}

// mergeRate is mergeLimit for a rate.
func mergeRate(existing, wanted rheo.Rate) rheo.Rate {
	switch {
	case wanted.Events == 0:
		return existing
	case wanted.Events < 0:
		return rheo.Rate{}
	}
	return wanted
}

// MergeGroupConfig computes a group's configuration for EnsureGroup. Pass nil as existing for a new group. Zero
// fields in wanted keep their existing values, and nothing changes if wanted sets a Revision that is not higher
// than the existing one. Start is ignored for an existing group. It returns [rheo.ErrConflict] if wanted would
// change the ordering.
func MergeGroupConfig(existing *rheo.GroupConfig, wanted rheo.GroupConfig) (rheo.GroupConfig, error) {
	// mayApplyFilter of package rheo must be true whenever this replaces the filter of a group, so change both.
	merged := rheo.GroupConfig{
		Start: wanted.Start, Ordering: cmp.Or(wanted.Ordering, rheo.OrderingNone),
		MaxAttempts: changes.DefaultMaxAttempts, MinRetryDelay: changes.DefaultMinRetryDelay, MaxRetryDelay: changes.DefaultMaxRetryDelay,
	}
	if existing != nil {
		merged = *existing
		if isApplied(existing.Revision, wanted.Revision) {
			return merged, nil
		}
		if wanted.Ordering != "" && wanted.Ordering != existing.Ordering {
			return merged, fmt.Errorf("%w: the group exists with Ordering %v, not %v; change it with Group.SetOrdering, or leave Ordering out",
				rheo.ErrConflict, existing.Ordering, wanted.Ordering)
		}
	}
	merged.Revision = max(merged.Revision, wanted.Revision)
	merged.MaxPerKey = mergeLimit(merged.MaxPerKey, wanted.MaxPerKey)
	if merged.MaxPerKey > 0 && merged.Ordering != rheo.OrderingNone {
		return merged, fmt.Errorf("%w: the group exists with Ordering %v, which does not allow MaxPerKey; leave it out, or call Group.SetOrdering", rheo.ErrConflict, merged.Ordering)
	}
	merged.MaxConcurrent = mergeLimit(merged.MaxConcurrent, wanted.MaxConcurrent)
	merged.Rate = mergeRate(merged.Rate, wanted.Rate)
	merged.RatePerKey = mergeRate(merged.RatePerKey, wanted.RatePerKey)
	merged.MaxAttempts = cmp.Or(wanted.MaxAttempts, merged.MaxAttempts)
	merged.MinRetryDelay = cmp.Or(wanted.MinRetryDelay, merged.MinRetryDelay)
	merged.MaxRetryDelay = max(cmp.Or(wanted.MaxRetryDelay, merged.MaxRetryDelay), merged.MinRetryDelay)
	if existing == nil || isOtherFilter(&existing.Filter, &wanted.Filter) {
		merged.Filter = wanted.Filter
	}
	return merged, nil
}

// isOtherFilter reports whether wanted is set and selects other events. It is no change if each start lists the same types in another
// order, or if the database has written a number in another way.
func isOtherFilter(existing, wanted *rheo.Filter) bool {
	if reflect.ValueOf(*wanted).IsZero() {
		return false
	}
	a, existingErr := existing.Predicates()
	b, wantedErr := wanted.Predicates()
	return existingErr != nil || wantedErr != nil || !match.Same(a, b)
}

// WithOrdering returns the configuration of a group after SetOrdering.
func WithOrdering(c rheo.GroupConfig, ordering rheo.Ordering) rheo.GroupConfig {
	c.Ordering = ordering
	if ordering != rheo.OrderingNone {
		c.MaxPerKey = 0
	}
	return c
}

// keepSetting returns an error if wanted is set and differs from what the stream has.
func keepSetting[T comparable](setting string, existing, wanted T) error {
	var unset T
	if wanted == unset || wanted == existing {
		return nil
	}
	return fmt.Errorf("%w: the stream exists with %s %v, not %v; this cannot be changed: leave %s out, or use another name", rheo.ErrConflict, setting, existing, wanted, setting)
}
