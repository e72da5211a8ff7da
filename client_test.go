package rheo_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/memstore"
)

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
