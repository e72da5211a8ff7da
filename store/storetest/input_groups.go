package storetest

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// These cases continue input.go, for queries, groups, positions and options.

func invalidQuery(s *subject) {
	s.createStream(2, "g")
	s.fillPartition(0, 3)
	s.finishAll("g")
	var inputs []invalidInput
	add := func(what, field string, filter rheo.Filter, o rheo.QueryOptions) {
		inputs = append(inputs, invalidInput{what, field, func(ctx context.Context) error {
			_, err := rheo.Collect(s.stream.Query(ctx, filter, &o))
			return err
		}})
	}
	for _, c := range []struct {
		what, field string
		filter      rheo.Filter
	}{
		{"an unknown operator", "operator", where("payload.a", "~", 1)},
		{"no operator", "operator", where("payload.a", "", 1)},
		{"an operator with SQL", "operator", where("payload.a", "= 1; --", 1)},
		{"an unknown field", "field", where("total", "=", 1)},
		{"an empty field", "field", where("", "=", 1)},
		{"an empty name in a field", "field", where("payload.a..b", "=", 1)},
		{"a trailing dot", "field", where("payload.a.", "=", 1)},
		{"a leading dot", "field", where(".payload.a", "=", 1)},
		{"payload and a dot", "field", where("payload.", "=", 1)},
		{"metadata and a dot", "field", where("metadata.", "=", 1)},
		{"a NUL in a field", "field", where("payload.a\x00", "=", 1)},
		{"invalid UTF-8 in a field", "field", where("payload.\xff", "=", 1)},
		{"a field that is too long", "field", where("payload."+strings.Repeat("x", store.MaxKeyBytes), "=", 1)},
		{"a text in place of a time", "condition on timestamp", where("timestamp", ">", "yesterday")},
		{"a number in place of a time", "condition on timestamp", where("timestamp", ">", 1)},
	} {
		add(c.what, c.field, c.filter, rheo.QueryOptions{})
	}
	for _, c := range invalidConditions() {
		add(c.what, "condition on payload.a", where("payload.a", c.op, c.value), rheo.QueryOptions{})
	}
	add("a negative limit", "QueryOptions.Limit", rheo.Filter{}, rheo.QueryOptions{Limit: -1})
	add("an event that no query has returned", "QueryOptions.After", rheo.Filter{}, rheo.QueryOptions{After: &rheo.Event{}})
	s.checkInputs(inputs)
}

type invalidCondition struct {
	what, op string
	value    any
}

func invalidConditions() []invalidCondition {
	all := []invalidCondition{
		{"NaN", "=", math.NaN()},
		{"infinity", ">", math.Inf(1)},
		{"an object", "=", map[string]any{}},
		{"a list with =", "=", []int{1}},
		{"a struct", "=", struct{}{}},
		{"a time", "=", time.Now()},
		{"a NUL in a value", "=", "x\x00"},
		{"invalid UTF-8 in a value", "=", "\xff"},
		{"an order with a bool", ">", true},
		{"an order with null", "<=", nil},
		{"in without a list", "in", 1},
		{"in with a nested list", "in", [][]int{{1}}},
		{"in with nothing", "in", nil},
	}
	for _, number := range []string{"1x", "+1", "01", "1 ", "1.", "1_000", "0x1p-2", `"1"`, "1e-400", "", "1e400"} {
		all = append(all, invalidCondition{fmt.Sprintf("the number %q", number), "=", json.Number(number)})
	}
	return all
}

func invalidGroup(s *subject) {
	s.createStream(2)
	var inputs []invalidInput
	ensure := func(what, field, group string, c rheo.GroupConfig) {
		inputs = append(inputs, invalidInput{what, field, func(ctx context.Context) error {
			_, err := s.stream.EnsureGroup(ctx, group, &c)
			return err
		}})
	}
	for what, name := range invalidNames {
		ensure(what, "group", name, rheo.GroupConfig{})
	}
	for what, p := range invalidPositions() {
		ensure(what, "position", "g", rheo.GroupConfig{Start: p})
	}
	ensure("invalid UTF-8 in a type", "Filter.Types", "g", rheo.GroupConfig{Filter: rheo.Filter{Types: []string{"a\xffb"}}})
	ensure("invalid UTF-8 in a key", "Filter.Keys", "g", rheo.GroupConfig{Filter: rheo.Filter{Keys: []string{"a\xffb"}}})
	ensure("a start in the year 0", "timestamp", "g", rheo.GroupConfig{Start: rheo.PositionAt(time.Date(0, 1, 1, 0, 0, 0, 0, time.UTC))})
	ensure("negative attempts", "MaxAttempts", "g", rheo.GroupConfig{MaxAttempts: -2})
	ensure("too many attempts", "MaxAttempts", "g", rheo.GroupConfig{MaxAttempts: 1_000_001})
	ensure("an unknown ordering", "Ordering", "g", rheo.GroupConfig{Ordering: "random"})
	ensure("a negative delay", "MinRetryDelay", "g", rheo.GroupConfig{MinRetryDelay: -1})
	ensure("a delay that is too long", "MaxRetryDelay", "g", rheo.GroupConfig{MaxRetryDelay: store.MaxDelay + 1})
	s.checkInputs(inputs)
}

// invalidPositions returns positions that are invalid for a stream with two partitions.
func invalidPositions() map[string]rheo.Position {
	return map[string]rheo.Position{
		"a word as a position": "start", "a position of another stream": "1.2.3", "a negative sequence": "1.-1", "a position with a blank": "1. 2",
		"a sequence that is too large": "1.9223372036854775808",
	}
}

func invalidReplay(s *subject) {
	s.createStream(2, "g")
	s.fillPartition(0, 3)
	s.finishAll("g")
	group := s.stream.Group("g")
	replay := func(what, field string, filter rheo.Filter) invalidInput {
		return invalidInput{"replaying " + what, field, func(ctx context.Context) error {
			_, err := group.Replay(ctx, filter)
			return err
		}}
	}
	inputs := []invalidInput{
		replay("everything", "filter", rheo.Filter{}),
		replay("with an unknown operator", "operator", where("payload.a", "~", 1)),
		replay("with an unknown field", "field", where("a", "=", 1)),
	}
	for what, p := range invalidPositions() {
		inputs = append(inputs, invalidInput{what, "position", func(ctx context.Context) error { return group.Seek(ctx, p) }})
	}
	s.checkInputs(inputs)
	s.ack(s.fetchEvents("g", 10)...) // the event that checkInputs appended
	equal(s, "lag", s.groupLag("g"), 0)
}

func invalidNameInCalls(s *subject) {
	s.createStream(1, "g")
	var inputs []invalidInput
	for what, name := range invalidNames {
		for _, c := range allCalls() {
			if c.usesClient() && c.needs != nothing {
				inputs = append(inputs, invalidInput{c.name + " with a stream of " + what, "stream", func(ctx context.Context) error {
					return c.do(ctx, s.store, name, "g")
				}})
			}
			if c.usesClient() && c.needs == aGroup {
				inputs = append(inputs, invalidInput{c.name + " with a group of " + what, "group", func(ctx context.Context) error {
					return c.do(ctx, s.store, s.stream.Name(), name)
				}})
			}
		}
	}
	s.checkInputs(inputs)
}

func inputAtLimits(s *subject) {
	long := longText(254) + "x"
	s.stream = s.client.Stream(long)
	s.createStream(1, long)
	half := strings.Repeat("v", store.MaxMetadataBytes/2-1)
	e := rheo.Event{
		ID: long, Type: long, Key: strings.Repeat("k", store.MaxKeyBytes),
		Metadata: map[string]string{"a": half, "b": half}, Timestamp: time.Date(9999, 12, 31, 23, 59, 59, 999_999_999, time.UTC),
	}
	other := rheo.Event{Metadata: map[string]string{long: "", "k": strings.Repeat("v", store.MaxMetadataBytes-len(long)-1)}, Key: "a\nb\tc"}
	s.appendEvents(e, other)
	got := s.readPartition(0)
	equal(s, "ID", got[0].ID, long)
	equal(s, "type", got[0].Type, long)
	equal(s, "key", got[0].Key, e.Key)
	equal(s, "metadata", got[0].Metadata["b"], half)
	equal(s, "metadata", got[1].Metadata["k"], other.Metadata["k"])
	equal(s, "key", got[1].Key, other.Key)
	d := s.fetchOnce(long, store.FetchRequest{Max: store.MaxBatch, LeaseDuration: 10 * time.Millisecond, Consumer: long})
	equal(s, "deliveries", len(d), 2)
	s.renew(long, 24*time.Hour, d...)
	s.retry("", store.MaxDelay, d[0])
	s.reject(longText(store.MaxReasonBytes), d[1])
	s.checkDeadLetters(long, 2)
	s.checkCondition("key", "=", e.Key, long)
}

func difficultNamesWork(s *subject) {
	other, err := s.client.EnsureStream(s.Context(), "other", nil)
	s.noError(err)
	_, err = other.Append(s.Context(), newEvent("e1"))
	s.noError(err)
	for _, name := range difficultNames {
		s.stream = s.client.Stream(name)
		s.createStream(2, name, "g")
		e := rheo.Event{ID: name, Type: name, Key: name, Metadata: map[string]string{name: name}}
		stored := s.appendEvents(e)[0]
		equal(s, "sequence of a duplicate", s.appendEvents(e)[0].Sequence, stored.Sequence)
		equal(s, "ID", s.readPartition(stored.Partition)[0].ID, name)
		equal(s, "metadata", s.readPartition(stored.Partition)[0].Metadata[name], name)
		for _, field := range []string{"id", "type", "key", "metadata." + name} {
			found := s.queryIDs(whereAll([3]any{field, "=", name}, [3]any{"type", "in", difficultNames}), rheo.QueryOptions{})
			equalList(s, "events by "+field, found, []string{name})
		}
		d := s.fetchOnce(name, store.FetchRequest{Consumer: name})
		equal(s, "deliveries", len(d), 1)
		s.reject(name, d[0])
		equal(s, "reason", s.deadLetters(name)[0].Reason, name)
		equal(s, "events replayed", s.replay(name, rheo.Filter{IDs: []string{name}}), 1)
		equal(s, "events", len(s.finishAll(name)), 1)
		equal(s, "events of another group", len(s.finishAll("g")), 1)
	}
	infos, err := s.client.Streams(s.Context())
	s.noError(err)
	equal(s, "streams", len(infos), len(difficultNames)+1)
	for i := range infos {
		equal(s, "events of "+infos[i].Name, infos[i].Events, 1)
	}
}

func invalidOptions(s *subject) {
	for what, o := range map[string]*rheo.Options{
		"a process name with a NUL": {ProcessName: "a\x00"}, "a process name that is too long": {ProcessName: strings.Repeat("x", 256)},
		"a negative payload": {MaxPayload: -1}, "a payload limit that is too large": {MaxPayload: 1<<30 + 1},
	} {
		_, err := rheo.New(s.store, o).Streams(s.Context())
		s.checkInvalid(what, err, "Options.")
	}
	_, err := rheo.New(nil, nil).Streams(s.Context())
	s.checkInvalid("no store", err, "store")
}
