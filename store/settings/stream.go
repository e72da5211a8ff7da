package settings

import (
	"context"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/changes"
	"github.com/rheo-go/rheo/internal/storeconfig"
)

// Stream is a stream's settings document, together with the decoded fields that this release knows.
type Stream struct {
	rheo.StreamConfig
	LastChange *rheo.ConfigChange `json:"last_change,omitempty"`

	removed   limitSet     // which would otherwise look like limits that were never set
	inherited *inheritance // nil unless the stream belongs to a job queue
	jobTables []rheo.JobTable
	document  string
}

// streamFields is Stream without its JSON methods, which avoids infinite recursion.
type streamFields Stream

// streamDocument is the stored form of a Stream. It adds the fields that are unexported because no store needs them.
type streamDocument struct {
	streamFields
	Removed   limitSet        `json:"removed_limits,omitzero"`
	Inherited *inheritance    `json:"inherited_limits,omitempty"`
	JobTables []rheo.JobTable `json:"job_tables,omitempty"`
}

// DecodeStream parses a stream's document.
func DecodeStream(document string) (Stream, error) {
	var decoded streamDocument
	if err := json.Unmarshal(orEmptyObject(document), &decoded); err != nil {
		return Stream{}, fmt.Errorf("%w: cannot decode the configuration of the stream: %w", rheo.ErrRefused, err)
	}
	s := Stream(decoded.streamFields)
	s.removed = decoded.Removed
	s.inherited = decoded.Inherited
	s.jobTables = decoded.JobTables
	s.document = document
	return s, nil
}

// NewStream returns the settings for a stream that EnsureStream is about to create. If the store then finds that the
// stream already exists, it must call [Stream.Ensure] instead.
func NewStream(ctx context.Context, wanted rheo.StreamConfig) (Stream, error) {
	config, err := storeconfig.MergeStreamConfig(nil, wanted)
	if err != nil {
		return Stream{}, err
	}
	changes.FindTrace[rheo.StreamConfig](ctx).Report(changes.Result[rheo.StreamConfig]{IsNew: true, After: config})
	s := Stream{StreamConfig: config}
	if changes.FindRole(ctx) == changes.Parent {
		s.inherited = &inheritance{limitSet: limitSet{MaxAge: true, MaxEvents: true, AbandonedAfter: true}}
	}
	return s.encode()
}

// Ensure returns the settings after EnsureStream. If nothing changes, the result has an identical document.
func (s Stream) Ensure(ctx context.Context, wanted rheo.StreamConfig) (Stream, error) {
	if rewrite := changes.FindRewrite(ctx); rewrite != nil { // set only by tests that imitate another release
		return DecodeStream(rewrite(s.document))
	}
	caller := changes.FindRole(ctx)
	stored := s
	s.inherited = s.findInherited(&wanted, caller)
	if caller == changes.Parent {
		wanted = s.onlyInherited(wanted)
	} else if wanted.Revision == 0 && caller != changes.Operator {
		wanted = s.withoutShorterLimits(wanted)
	}
	config, err := storeconfig.MergeStreamConfig(&s.StreamConfig, wanted)
	if err != nil {
		return Stream{}, err
	}
	trace := changes.FindTrace[rheo.StreamConfig](ctx)
	trace.Report(changes.Result[rheo.StreamConfig]{Before: s.StreamConfig, After: config})
	removed := s.removedAfter(&config, &wanted, caller)
	s.inherited = s.inheritedAfter(&wanted, caller)
	if given := changes.FindInheritance(ctx); given != nil {
		s.inherited = newInheritance(given)
	}
	if config == s.StreamConfig && removed == s.removed && reflect.DeepEqual(s.inherited, stored.inherited) {
		return stored, nil
	}
	if config != s.StreamConfig {
		s.LastChange = describeChange(trace, s.StreamConfig, config)
	}
	s.removed = removed
	s.StreamConfig = config
	return s.encode()
}

// AddJobTable returns the settings with one more job table, unless they have it. Only Rheo's SQL stores need it.
func (s Stream) AddJobTable(table rheo.JobTable) (Stream, error) {
	if slices.ContainsFunc(s.jobTables, func(t rheo.JobTable) bool { return t.Name == table.Name && t.Group == table.Group }) {
		return s, nil
	}
	if table.ClassOf != "" && s.inherited == nil && !s.isPriority() {
		s.inherited = &inheritance{limitSet: s.listUnset()}
	}
	s.jobTables = append(slices.Clone(s.jobTables), table)
	return s.encode()
}

func (s Stream) encode() (Stream, error) {
	document, err := KeepUnknown(s.document, streamDocument{streamFields(s), s.removed, s.inherited, s.jobTables})
	if err != nil {
		return Stream{}, fmt.Errorf("%w: cannot encode the configuration of the stream: %w", rheo.ErrInvalid, err)
	}
	s.document = document
	return s, nil
}

// Document returns the JSON that the store keeps.
func (s Stream) Document() string { return s.document }

// Describe adds the settings to a stream's description.
func (s Stream) Describe(info *rheo.StreamInfo) {
	info.Config = s.StreamConfig
	info.LastChange = cloneChange(s.LastChange)
	info.RemovedLimits = s.removed.listNames()
	info.InheritedLimits = s.inherited.limits().listNames()
	info.JobTables = slices.Clone(s.jobTables)
}

// MarshalJSON returns the document, so that a store can embed it in its own records.
func (s Stream) MarshalJSON() ([]byte, error) { return orEmptyObject(s.document), nil }

// UnmarshalJSON is like [DecodeStream].
func (s *Stream) UnmarshalJSON(document []byte) (err error) {
	*s, err = DecodeStream(string(document))
	return err
}
