package settings

import (
	"context"
	"encoding/json"
	"fmt"
	"reflect"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/changes"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/storekit"
)

// This file has the document of a group. Each call that changes it is a GroupEdit: a function from the stored document
// to the next one. A store runs it under a lock, or again after it has lost a race, and needs to know none of the
// fields.

// Group is a group's settings document, together with the decoded fields that this release knows. A store may keep
// the pause elsewhere.
type Group struct {
	rheo.GroupConfig
	storekit.Pause
	LastChange *rheo.ConfigChange `json:"last_change,omitempty"`
	Holds      []ProcessHolds     `json:"holds,omitempty"`
	Announced  Announced          `json:"announced,omitzero"`
	// FilterOrigin decides whether a program may widen the filter without raising its revision.
	FilterOrigin FilterOrigin  `json:"filter_origin,omitzero"`
	History      store.History `json:"history,omitzero"`

	filterAuthor filterAuthor
	document     string
}

// groupFields is a Group without its methods for JSON.
type groupFields Group

// groupDocument also has the fields that no store needs.
type groupDocument struct {
	groupFields
	FilterAuthor filterAuthor `json:"filter_author,omitzero"`
}

// DecodeGroup parses a group's document. Settings missing from an older release's document get their defaults.
func DecodeGroup(document string) (Group, error) {
	var decoded groupDocument
	err := json.Unmarshal(orEmptyObject(document), &decoded)
	if err != nil {
		return Group{}, fmt.Errorf("%w: cannot decode the configuration of the group: %w", rheo.ErrRefused, err)
	}
	g := Group(decoded.groupFields)
	g.filterAuthor = decoded.FilterAuthor
	g.document = document
	g.GroupConfig, err = storekit.MergeGroupConfig(nil, g.GroupConfig)
	return g, err
}

// NewGroup returns the settings of a group that EnsureGroup creates. If the store then finds that the group exists, it applies [EnsureGroup].
func NewGroup(ctx context.Context, wanted rheo.GroupConfig) (Group, error) {
	config, err := storekit.MergeGroupConfig(nil, wanted)
	if err != nil {
		return Group{}, err
	}
	changes.FindTrace[rheo.GroupConfig](ctx).Report(changes.Result[rheo.GroupConfig]{IsNew: true, After: config})
	origin := FilterOrigin{IsPinned: wanted.Revision == 0 && hasFilter(&wanted)}
	g := Group{GroupConfig: config, FilterOrigin: origin, History: newHistory(ctx)}
	if hasFilter(&wanted) || wanted.Revision > 0 { // otherwise the first filter of any program applies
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
		if rewrite := changes.FindRewrite(ctx); rewrite != nil { // only tests set it, to act as another release
			return DecodeGroup(rewrite(g.document))
		}
		config, err := storekit.MergeGroupConfig(&g.GroupConfig, wanted)
		if err != nil {
			return Group{}, err
		}
		if g.mayWiden(&wanted) {
			config.Filter = wanted.Filter
		}
		return g.withConfig(ctx, config, &wanted)
	}
}

// SetOrdering returns the edit for [rheo.Reorderer.SetOrdering].
func SetOrdering(ctx context.Context, ordering rheo.Ordering) GroupEdit {
	return func(g Group) (Group, error) {
		return g.withConfig(ctx, storekit.WithOrdering(g.GroupConfig, ordering), &rheo.GroupConfig{})
	}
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

// withConfig returns the settings with the configuration that results from a call that has asked for wanted.
func (g Group) withConfig(ctx context.Context, config rheo.GroupConfig, wanted *rheo.GroupConfig) (Group, error) {
	trace := changes.FindTrace[rheo.GroupConfig](ctx)
	trace.Report(changes.Result[rheo.GroupConfig]{Before: g.GroupConfig, After: config})
	role := g.roleAfter(&config, wanted, changes.FindRole(ctx))
	isSame := reflect.DeepEqual(config, g.GroupConfig)
	if isSame && role == g.filterRole() {
		return g, nil
	}
	g.filterAuthor = newFilterAuthor(role, &config.Filter)
	if isSame {
		return g.encode()
	}
	change := describeChange(trace, g.GroupConfig, config)
	g.FilterOrigin = g.originAfter(&config, wanted, change)
	g.LastChange = change
	g.GroupConfig = config
	return g.encode()
}

// encode writes the fields into the document. It reads them back, so that the result shares no list of a filter with the caller.
func (g Group) encode() (Group, error) {
	document, err := KeepUnknown(g.document, groupDocument{groupFields(g), g.filterAuthor})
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
	const longestSilence = 2 * time.Minute // consumers report each minute
	info.Config = g.GroupConfig
	info.LastChange = cloneChange(g.LastChange)
	info.FilterSetBy = g.filterRole()
	info.History = cloneHistory(g.History)
	info.HasLimits = g.hasLimits(now)
	if g.Announced.WaitsUntil > now.UnixMicro() {
		info.ThrottledUntil = time.UnixMicro(g.Announced.WaitsUntil).UTC()
	}
	g.AddTo(info, now)
	for i := range g.Holds {
		g.Holds[i].addTo(info, now)
	}
	hasReported := now.Add(-info.Idle).After(info.CreatedAt) // until the first report, Idle counts from the creation
	info.HasConsumers = hasReported && info.Idle < longestSilence
}

// MarshalJSON returns the document, so that a store can keep it in a record of its own.
func (g Group) MarshalJSON() ([]byte, error) { return orEmptyObject(g.document), nil }

// UnmarshalJSON is like [DecodeGroup].
func (g *Group) UnmarshalJSON(document []byte) (err error) {
	*g, err = DecodeGroup(string(document))
	return err
}
