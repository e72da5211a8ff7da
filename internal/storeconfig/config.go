// Package storeconfig merges the settings that a program asks for with those that a store already has.
package storeconfig

import (
	"cmp"
	"fmt"
	"reflect"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/changes"
	"github.com/rheo-go/rheo/internal/match"
)

// Programs call EnsureStream and EnsureGroup on every start, often with only a few fields set. This file merges those
// fields into the stored settings, in the same way for all stores.
//
// Package settings may widen the filter afterwards. It also fills in defaults by passing every stored group to
// MergeGroupConfig as if it were new, so a new error in that function can make stored groups unreadable.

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

func isApplied(existing, wanted int) bool { return wanted > 0 && wanted <= existing }

// mergeLimit returns a limit's new value. Zero keeps the existing limit, and a negative value removes it. "No limit" is
// stored as 0.
func mergeLimit[T ~int | ~int64](existing, wanted T) T {
	if wanted == 0 {
		return existing
	}
	return max(0, wanted)
}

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
// than the existing one. Start is ignored for an existing group. A new group gets [rheo.OrderingKey] unless wanted
// names an Ordering or MaxPerKey. It returns [rheo.ErrConflict] if wanted would change the ordering.
func MergeGroupConfig(existing *rheo.GroupConfig, wanted rheo.GroupConfig) (rheo.GroupConfig, error) {
	merged := rheo.GroupConfig{
		Start: wanted.Start, Ordering: chooseOrdering(&wanted),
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
	// StrictOrder needs an ordering and unlimited attempts, and is otherwise turned off. We can't return an error,
	// because an earlier release that doesn't know StrictOrder may have stored such a combination.
	canBeStrict := merged.MaxAttempts < 0 && merged.Ordering != rheo.OrderingNone
	merged.StrictOrder = canBeStrict && (merged.StrictOrder || wanted.StrictOrder)
	merged.MinRetryDelay = cmp.Or(wanted.MinRetryDelay, merged.MinRetryDelay)
	merged.MaxRetryDelay = max(cmp.Or(wanted.MaxRetryDelay, merged.MaxRetryDelay), merged.MinRetryDelay)
	if existing == nil || isOtherFilter(&existing.Filter, &wanted.Filter) {
		merged.Filter = wanted.Filter
	}
	return merged, nil
}

// chooseOrdering returns the ordering of a new group.
func chooseOrdering(wanted *rheo.GroupConfig) rheo.Ordering {
	switch {
	case wanted.Ordering != "":
		return wanted.Ordering
	case wanted.MaxPerKey != 0:
		return rheo.OrderingNone
	}
	return rheo.OrderingKey
}

// isOtherFilter reports whether wanted is set and may select different events. It compares meanings rather than values,
// because a program may list the same types in a different order on each start, and the database may have reformatted a
// number.
func isOtherFilter(existing, wanted *rheo.Filter) bool {
	if reflect.ValueOf(*wanted).IsZero() {
		return false
	}
	a, existingErr := existing.Predicates()
	b, wantedErr := wanted.Predicates()
	return existingErr != nil || wantedErr != nil || !match.Same(a, b)
}

// WithOrdering returns a group's configuration after SetOrdering.
func WithOrdering(c rheo.GroupConfig, ordering rheo.Ordering) rheo.GroupConfig {
	c.Ordering = ordering
	if ordering != rheo.OrderingNone {
		c.MaxPerKey = 0
	} else {
		c.StrictOrder = false
	}
	return c
}

func keepSetting[T comparable](setting string, existing, wanted T) error {
	var unset T
	if wanted == unset || wanted == existing {
		return nil
	}
	return fmt.Errorf("%w: the stream exists with %s %v, not %v; this cannot be changed: leave %s out, or use another name", rheo.ErrConflict, setting, existing, wanted, setting)
}
