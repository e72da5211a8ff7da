package settings

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"reflect"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/changes"
	"github.com/rheo-go/rheo/internal/storeconfig"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/storekit"
)

// Every change to a group's document is expressed as a GroupEdit, so that a store need not know any of the fields. The
// store runs the edit under a lock, or reruns it after losing a compare-and-swap.

// Group is a group's settings document, together with the decoded fields that this release knows. A store may keep
// the pause elsewhere.
type Group struct {
	rheo.GroupConfig
	storekit.Pause
	LastChange *rheo.ConfigChange `json:"last_change,omitempty"`
	Holds      []ProcessHolds     `json:"holds,omitempty"`
	Announced  Announced          `json:"announced,omitzero"`
	History    store.History      `json:"history,omitzero"`
	Lock       Lock               `json:"lock,omitzero"`

	hasDefaultOrdering bool // nobody has chosen the ordering
	filterAuthor       filterAuthor
	filterRecord       filterRecord
	document           string
}

// groupFields is Group without its JSON methods, which avoids infinite recursion.
type groupFields Group

// groupDocument is the stored form of a Group. It adds the fields that are unexported because no store needs them.
type groupDocument struct {
	groupFields
	HasDefaultOrdering bool         `json:"default_ordering,omitempty"`
	FilterAuthor       filterAuthor `json:"filter_author,omitzero"`
	FilterRecord       filterRecord `json:"filter_record,omitzero"`
}

// DecodeGroup parses a group's document. Settings missing from an older release's document get their defaults.
func DecodeGroup(document string) (Group, error) {
	var decoded groupDocument
	err := json.Unmarshal(orEmptyObject(document), &decoded)
	if err != nil {
		return Group{}, fmt.Errorf("%w: cannot decode the configuration of the group: %w", rheo.ErrRefused, err)
	}
	g := Group(decoded.groupFields)
	g.hasDefaultOrdering = decoded.HasDefaultOrdering && g.Ordering == rheo.OrderingKey
	g.filterAuthor = decoded.FilterAuthor
	g.filterRecord = decoded.FilterRecord
	g.document = document
	g.Ordering = cmp.Or(g.Ordering, rheo.OrderingNone) // the default for a new group doesn't apply to a stored one
	g.GroupConfig, err = storeconfig.MergeGroupConfig(nil, g.GroupConfig)
	return g, err
}

// NewGroup returns the settings for a group that EnsureGroup is about to create. If the store then finds that the group
// already exists, it must apply [EnsureGroup] instead.
func NewGroup(ctx context.Context, wanted rheo.GroupConfig) (Group, error) {
	config, err := storeconfig.MergeGroupConfig(nil, wanted)
	if err != nil {
		return Group{}, err
	}
	changes.FindTrace[rheo.GroupConfig](ctx).Report(changes.Result[rheo.GroupConfig]{IsNew: true, After: config})
	g := Group{GroupConfig: config, History: newHistory(ctx, &config.Filter), filterRecord: newFilterRecord(&config)}
	if config.Ordering == rheo.OrderingKey {
		g.History.Erasures = listEarlierErasures(ctx)
	}
	g.hasDefaultOrdering = wanted.Ordering == "" && wanted.MaxPerKey == 0 // MaxPerKey implies OrderingNone
	// Without a filter or a revision there is no author to record, because any program may still set the first filter.
	if hasFilter(&wanted) || wanted.Revision > 0 {
		g.filterAuthor = newFilterAuthor(changes.FindRole(ctx), &config.Filter)
	}
	return g.encode()
}

// GroupEdit computes a group's new settings from its stored ones. If nothing changes, the result has an identical
// document.
type GroupEdit func(stored Group) (Group, error)

// EnsureGroup returns the edit that [rheo.Store.EnsureGroup] applies to an existing group.
func EnsureGroup(ctx context.Context, wanted rheo.GroupConfig) GroupEdit {
	return func(g Group) (Group, error) {
		if rewrite := changes.FindRewrite(ctx); rewrite != nil { // set only by tests that imitate another release
			return DecodeGroup(rewrite(g.document))
		}
		g.filterRecord = g.readFilterRecord()
		caller := changes.FindRole(ctx)
		if caller == changes.Lifter {
			return g.changeTo(ctx, g.withoutProvisionalFilter(), newFilterChange(ctx, changes.Program, 0))
		}
		next := g
		choosesOrdering := wanted.Ordering != "" || wanted.MaxPerKey > 0 // removing a limit must not end the order
		if g.hasDefaultOrdering && choosesOrdering && isApplicable(wanted.Revision, g.Revision) {
			next = g.withOrdering(cmp.Or(wanted.Ordering, rheo.OrderingNone))
		}
		config, err := storeconfig.MergeGroupConfig(&next.GroupConfig, wanted)
		if err != nil {
			return Group{}, err
		}
		next.GroupConfig = config
		if !hasFilter(&wanted) {
			return g.changeTo(ctx, next, changes.FilterChange{})
		}
		next.Filter, next.filterRecord = g.filterAfter(&wanted, caller)
		next.filterAuthor = g.authorAfter(&next.Filter, &wanted, caller)
		return g.changeTo(ctx, next, newFilterChange(ctx, caller, wanted.Revision))
	}
}

// SetOrdering returns the edit for [rheo.Reorderer.SetOrdering].
func SetOrdering(ctx context.Context, ordering rheo.Ordering) GroupEdit {
	return func(g Group) (Group, error) {
		return g.changeTo(ctx, g.withOrdering(ordering), changes.FilterChange{})
	}
}

func (g Group) withOrdering(ordering rheo.Ordering) Group {
	g.GroupConfig = storeconfig.WithOrdering(g.GroupConfig, ordering)
	g.hasDefaultOrdering = false
	return g
}

// PauseGroup returns the edit for [rheo.Store.PauseGroup].
func PauseGroup(reason string, until time.Time) GroupEdit {
	return func(g Group) (Group, error) {
		pause := storekit.NewPause(reason, until)
		if pause == g.Pause {
			return g, nil
		}
		g.Pause = pause
		return g.encode()
	}
}

// changeTo reports and records how next differs from g, and encodes it. If the filter differs, entry describes that
// change for the history.
func (g Group) changeTo(ctx context.Context, next Group, entry changes.FilterChange) (Group, error) {
	trace := changes.FindTrace[rheo.GroupConfig](ctx)
	trace.Report(changes.Result[rheo.GroupConfig]{Before: g.GroupConfig, After: next.GroupConfig})
	if reflect.DeepEqual(next, g) {
		return g, nil
	}
	if !reflect.DeepEqual(next.GroupConfig, g.GroupConfig) {
		next.LastChange = describeChange(trace, g.GroupConfig, next.GroupConfig)
		next.History.Filters = encodeFilters(g.filtersAfter(&next.Filter, next.LastChange, entry))
	}
	return next.encode()
}

// encode writes the fields into the document. It then decodes the document again, so that the result's filter shares no
// slices with the caller's.
func (g Group) encode() (Group, error) {
	document, err := KeepUnknown(g.document, groupDocument{groupFields(g), g.hasDefaultOrdering, g.filterAuthor, g.filterRecord})
	if err != nil {
		return Group{}, fmt.Errorf("%w: cannot encode the configuration of the group: %w", rheo.ErrInvalid, err)
	}
	return DecodeGroup(document)
}

// Document returns the JSON that the store keeps.
func (g Group) Document() string { return g.document }

// Describe adds the settings, pause and holds to info. Its names, CreatedAt and Idle must already be set, using the
// same clock as now.
func (g Group) Describe(info *rheo.GroupInfo, now time.Time) {
	const longestSilence = 2 * time.Minute // consumers call KeepAlive once a minute
	info.Config = g.GroupConfig
	info.LastChange = cloneChange(g.LastChange)
	info.HasDefaultOrdering = g.hasDefaultOrdering
	info.FilterSetBy = g.filterRole()
	info.History = cloneHistory(g.History)
	filters := g.listFilters()
	info.History.Filters = encodeFilters(filters)
	info.History.LacksFilters = len(filters) == 0 || changes.HasGaps(filters)
	info.HasLimits = g.hasLimits(now)
	if g.Announced.WaitsUntil > now.UnixMicro() {
		info.ThrottledUntil = time.UnixMicro(g.Announced.WaitsUntil).UTC()
	}
	g.AddTo(info, now)
	for i := range g.Holds {
		g.Holds[i].addTo(info, now)
	}
	// Until a consumer first calls KeepAlive, Idle is measured from the group's creation.
	hasReported := now.Add(-info.Idle).After(info.CreatedAt)
	info.HasConsumers = hasReported && info.Idle < longestSilence
}

// MarshalJSON returns the document, so that a store can embed it in its own records.
func (g Group) MarshalJSON() ([]byte, error) { return orEmptyObject(g.document), nil }

// UnmarshalJSON is like [DecodeGroup].
func (g *Group) UnmarshalJSON(document []byte) (err error) {
	*g, err = DecodeGroup(string(document))
	return err
}
