package rheo_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/memstore"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// New never fails. If an argument is wrong, each call returns the error.
func TestNewWithBadArguments(t *testing.T) {
	t.Parallel()
	for want, client := range map[string]*rheo.Client{
		"store must not be nil":                    rheo.New(nil, nil),
		"Options.ProcessName holds U+0001":         rheo.New(memstore.New(nil), &rheo.Options{ProcessName: "\x01"}),
		"Options.ProcessName has 256 bytes":        rheo.New(memstore.New(nil), &rheo.Options{ProcessName: strings.Repeat("c", 256)}),
		"Options.MaxPayload is -1, must be 1 to 1": rheo.New(memstore.New(nil), &rheo.Options{MaxPayload: -1}),
	} {
		_, ensured := client.EnsureStream(t.Context(), "stream", nil)
		_, listed := client.Streams(t.Context())
		_, appended := client.Stream("stream").Append(t.Context(), rheo.Event{})
		for _, err := range []error{ensured, listed, appended} {
			if !errors.Is(err, rheo.ErrInvalid) || !strings.Contains(err.Error(), want) {
				t.Errorf("%v, want %q", err, want)
			}
		}
	}
}

// EnsureStream and EnsureGroup can run at each start. Fields that are not set keep their value, and others cannot change.
func TestEnsureTwice(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	client := rheo.New(memstore.New(nil), nil)
	for _, test := range []struct {
		config *rheo.StreamConfig
		want   error
	}{
		{&rheo.StreamConfig{Partitions: 4}, nil},
		{nil, nil},
		{&rheo.StreamConfig{Partitions: 4}, nil},
		{&rheo.StreamConfig{Partitions: 5}, rheo.ErrConflict},
		{&rheo.StreamConfig{Partitions: -1}, rheo.ErrInvalid},
		{&rheo.StreamConfig{Partitions: 1025}, rheo.ErrInvalid},
	} {
		if _, err := client.EnsureStream(ctx, "stream", test.config); !errors.Is(err, test.want) {
			t.Errorf("%+v: %v, want %v", test.config, err, test.want)
		}
	}
	stream := client.Stream("stream")
	if info, err := stream.Info(ctx); err != nil || info.Config.Partitions != 4 {
		t.Errorf("%+v, %v", info, err)
	}
	for _, test := range []struct {
		config *rheo.GroupConfig
		want   error
	}{
		{&rheo.GroupConfig{MaxAttempts: 3, Start: rheo.End}, nil},
		{nil, nil},
		{&rheo.GroupConfig{Start: "nonsense"}, nil}, // has no effect on an existing group
		{&rheo.GroupConfig{MaxAttempts: 3, Ordering: rheo.OrderingNone}, nil},
		{&rheo.GroupConfig{MaxAttempts: 4}, nil},
		{&rheo.GroupConfig{Ordering: rheo.OrderingPartition}, rheo.ErrConflict},
		{&rheo.GroupConfig{Ordering: "sideways"}, rheo.ErrInvalid},
		{&rheo.GroupConfig{MaxAttempts: -2}, rheo.ErrInvalid},
		{&rheo.GroupConfig{MinRetryDelay: -1}, rheo.ErrInvalid},
		{&rheo.GroupConfig{MaxRetryDelay: -1}, rheo.ErrInvalid},
	} {
		if _, err := stream.EnsureGroup(ctx, "group", test.config); !errors.Is(err, test.want) {
			t.Errorf("%+v: %v, want %v", test.config, err, test.want)
		}
	}
	if info, err := stream.Group("group").Info(ctx); err != nil || info.Config.MaxAttempts != 4 {
		t.Errorf("%+v, %v", info, err)
	}
}

// Calls on a stream or a group that does not exist say how to create it.
func TestNotFound(t *testing.T) {
	t.Parallel()
	stream := newStream(t, nil)
	_, appended := rheo.New(memstore.New(nil), nil).Stream("nowhere").Append(t.Context(), rheo.Event{})
	_, described := stream.Group("nobody").Info(t.Context())
	for want, err := range map[string]error{
		`rheo: append to stream "nowhere": not found: the stream does not exist; create it with EnsureStream`:               appended,
		`rheo: describe group "nobody" of stream "stream": not found: the group does not exist; create it with EnsureGroup`: described,
	} {
		if !errors.Is(err, rheo.ErrNotFound) || err.Error() != want {
			t.Errorf("%v, want %s", err, want)
		}
	}
}

func TestErrorsDoNotRepeatHugeInput(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	huge := strings.Repeat("ä", 50_000)
	client := rheo.New(memstore.New(nil), nil)
	stream, err := client.EnsureStream(ctx, "orders", nil)
	if err != nil {
		t.Fatal(err)
	}
	query := func(c rheo.Condition) error {
		return errorOf(rheo.Collect(stream.Query(ctx, rheo.Filter{Where: []rheo.Condition{c}}, nil)))
	}
	for input, err := range map[string]error{
		"new stream":      errorOf(client.EnsureStream(ctx, huge, nil)),
		"stream":          errorOf(client.Stream(huge).Append(ctx, rheo.Event{})),
		"stream of group": errorOf(client.Stream(huge).Group("g").Info(ctx)),
		"group":           errorOf(stream.EnsureGroup(ctx, huge, nil)),
		"ordering":        errorOf(stream.EnsureGroup(ctx, "g", &rheo.GroupConfig{Ordering: rheo.Ordering(huge)})),
		"position":        errorOf(stream.EnsureGroup(ctx, "g", &rheo.GroupConfig{Start: rheo.Position(huge)})),
		"other position":  errorOf(stream.EnsureGroup(ctx, "g", &rheo.GroupConfig{Start: rheo.Position("0@" + huge)})),
		"ID":              errorOf(stream.Append(ctx, rheo.Event{}, rheo.Event{ID: huge})),
		"key":             errorOf(stream.AppendExpecting(ctx, huge, 0, rheo.Event{Key: huge + "x"})),
		"payload":         errorOf(stream.Append(ctx, rheo.Event{Payload: rheo.JSON(json.Number(huge))})),
		"scheduled name":  errorOf(stream.Cancel(ctx, "", huge)),
		"field":           query(rheo.Condition{Field: huge, Op: "="}),
		"operator":        query(rheo.Condition{Field: "key", Op: huge}),
		"time":            query(rheo.Condition{Field: "timestamp", Op: "=", Value: huge}),
		"number":          query(rheo.Condition{Field: "payload", Op: "=", Value: json.Number(huge)}),
	} {
		if !errors.Is(err, rheo.ErrInvalid) && !errors.Is(err, rheo.ErrNotFound) {
			t.Errorf("%s: %.300v", input, err)
		} else if len(err.Error()) > 400 {
			t.Errorf("%s: the error has %d bytes: %.300v", input, len(err.Error()), err)
		}
	}

	longest := strings.Repeat("n", 255)
	if err := errorOf(client.Stream(longest).Info(ctx)); !strings.Contains(err.Error(), longest) {
		t.Errorf("a valid name is cut: %v", err)
	}
}

func errorOf[T any](_ T, err error) error { return err }

// opaqueWrapper hides the optional interfaces of its store.
type opaqueWrapper struct{ rheo.Store }

// openWrapper lets Rheo find the optional interfaces of its store.
type openWrapper struct{ rheo.Store }

func (w openWrapper) Unwrap() rheo.Store { return w.Store }

// orderingWrapper has one of the abilities itself.
type orderingWrapper struct{ openWrapper }

var errOrderingIsFixed = fmt.Errorf("%w: the ordering is fixed", rheo.ErrRefused)

func (orderingWrapper) SetOrdering(context.Context, string, string, rheo.Ordering) error {
	return errOrderingIsFixed
}

// emptyWrapper wraps nothing that it wants to show.
type emptyWrapper struct{ rheo.Store }

func (emptyWrapper) Unwrap() rheo.Store { return nil }

// memoryTx is a transaction that, like those of our stores, accepts only its own kind of store.
type memoryTx struct{}

func (memoryTx) Bind(s rheo.Store) (rheo.Store, error) {
	if _, ok := s.(*memstore.Store); !ok {
		return nil, fmt.Errorf("%w: %T is no memory store", rheo.ErrUnsupported, s)
	}
	return s, nil
}

func TestWrappedStoreKeepsItsAbilities(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		store          rheo.Store
		want, ordering error
	}{
		"one wrapper":     {store: openWrapper{memstore.New(nil)}},
		"two wrappers":    {store: openWrapper{openWrapper{memstore.New(nil)}}},
		"its own ability": {store: openWrapper{orderingWrapper{openWrapper{memstore.New(nil)}}}, ordering: errOrderingIsFixed},
		"without Unwrap":  {openWrapper{opaqueWrapper{memstore.New(nil)}}, rheo.ErrUnsupported, rheo.ErrUnsupported},
		"Unwrap is nil":   {emptyWrapper{memstore.New(nil)}, rheo.ErrUnsupported, rheo.ErrUnsupported},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx := t.Context()
			stream, err := rheo.New(tt.store, nil).EnsureStream(ctx, "orders", nil)
			if err != nil {
				t.Fatal(err)
			}
			group, err := stream.EnsureGroup(ctx, "billing", nil)
			if err != nil {
				t.Fatal(err)
			}
			later := rheo.ScheduledEvent{Event: rheo.Event{Type: "reminder"}, At: time.Now().Add(time.Hour)}
			if _, err := stream.Schedule(ctx, later); !errors.Is(err, tt.want) {
				t.Errorf("Schedule returns %v, want %v", err, tt.want)
			}
			if err := stream.AppendTx(ctx, memoryTx{}, rheo.Event{Type: "paid"}); !errors.Is(err, tt.want) {
				t.Errorf("AppendTx returns %v, want %v", err, tt.want)
			}
			if err := group.SetOrdering(ctx, rheo.OrderingKey); !errors.Is(err, tt.ordering) {
				t.Errorf("SetOrdering returns %v, want %v", err, tt.ordering)
			}
		})
	}
}
