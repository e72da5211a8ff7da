// Package rheotest helps you test your handlers without a database and without waiting.
//
// To test a single handler call, use [Handle], [HandleWith] or [HandleBatch]:
//
//	result := rheotest.Handle(t, handler, Placed.New("alice", order))
//	if result.Outcome != "acknowledge" {
//		t.Errorf("got %v", result)
//	}
//
// To test retries, ordering or several handlers together, use [New] and [Consume] inside [testing/synctest.Test],
// whose fake clock gets through hours of retries in less than a second. [Events] and [RequireAppended] check what
// your code has appended, and [Jobs] and [RequireInserted] which jobs it has inserted.
//
// Transactional code needs a real database. Get a client from pgstoretest, mysqlstoretest or sqlitestoretest, and
// use [HandleIn] instead of Handle. Every function that takes a client, stream or group works with any store.
//
// Your handler runs in a real consumer, so it behaves as it would in production. These functions call t.Fatalf if a
// Rheo call fails, so call them from the test's own goroutine.
package rheotest

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/memstore"
)

// New returns an in-memory client and creates the given streams, each with one partition. The client logs to the
// test's output and needs no cleanup.
//
// If you use [testing/synctest.Test], call New inside it.
func New(tb testing.TB, streams ...string) *rheo.Client {
	tb.Helper()
	return NewClient(tb, memstore.New(nil), streams...)
}

// NewClient is like [New], for a store that you have opened. For SQL databases, the packages pgstoretest,
// mysqlstoretest and sqlitestoretest also open the store and clean up.
func NewClient(tb testing.TB, store rheo.Store, streams ...string) *rheo.Client {
	tb.Helper()
	client := rheo.New(store, &rheo.Options{Logger: slog.New(slog.NewTextHandler(tb.Output(), nil))})
	for _, name := range streams {
		_, err := client.EnsureStream(tb.Context(), name, nil)
		requireNoError(tb, err)
	}
	return client
}

// Events returns the stream's events that match the filter, ordered by partition and sequence number. An empty
// filter matches all of them. Like the other helpers, it doesn't see events whose transaction has not committed.
func Events(tb testing.TB, stream *rheo.Stream, filter rheo.Filter) []rheo.Event {
	tb.Helper()
	events, err := rheo.Collect(stream.Query(tb.Context(), filter, nil))
	requireNoError(tb, err)
	return events
}

// Payloads returns the decoded and upgraded payloads of the stream's events of one type, in the same order as [Events].
func Payloads[T any](tb testing.TB, stream *rheo.Stream, eventType *rheo.Type[T]) []T {
	tb.Helper()
	var payloads []T
	for _, event := range Events(tb, stream, rheo.Filter{Types: eventType.Names()}) {
		payload, err := eventType.Decode(event)
		requireNoError(tb, err)
		payloads = append(payloads, payload)
	}
	return payloads
}

// RequireAppended returns the single event in the stream that matches the filter. If there is not exactly one, it
// fails the test and lists the stream's events. To check for any other number, use [Events]. For a job, use
// [RequireInserted].
func RequireAppended(tb testing.TB, stream *rheo.Stream, filter rheo.Filter) rheo.Event {
	tb.Helper()
	selected := Events(tb, stream, filter)
	if len(selected) != 1 {
		description := describeContents("stream", Events(tb, stream, rheo.Filter{}), describeEvent)
		if len(selected) == 0 {
			description += "\n" + explainMissing(tb, stream)
		}
		tb.Fatalf("rheotest: the filter %s selects %d events of stream %q, want 1. %s",
			rheo.JSON(filter), len(selected), stream.Name(), description)
	}
	return selected[0]
}

const uncommittedHint = `Events from AppendTx appear only when their transaction commits. If the test
runs inside a transaction that it rolls back, commit instead, and give the test
its own database with pgstoretest, mysqlstoretest or sqlitestoretest.`

const queueHint = `The stream belongs to a job queue, and lacks the jobs that are delayed or have
another priority. To check for a job, use RequireInserted or RequireInsertedTx.`

func explainMissing(tb testing.TB, stream *rheo.Stream) string {
	tb.Helper()
	info, err := stream.Info(tb.Context())
	requireNoError(tb, err)
	if len(info.JobTables) > 0 {
		return queueHint
	}
	return uncommittedHint
}

func describeEvent(e rheo.Event) string {
	return fmt.Sprintf("ID %q, type %q, key %q, payload %.200s", e.ID, e.Type, e.Key, e.Payload)
}

// describeContents lists the first items of a "stream" or a "queue".
func describeContents[T any](container string, items []T, describe func(T) string) string {
	const maxListed = 20
	if len(items) == 0 {
		return "The " + container + " is empty."
	}
	lines := []string{"The " + container + " has:"}
	for _, item := range items[:min(len(items), maxListed)] {
		lines = append(lines, describe(item))
	}
	if len(items) > maxListed {
		lines = append(lines, fmt.Sprintf("and %d more", len(items)-maxListed))
	}
	return strings.Join(lines, "\n")
}

func requireNoError(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatalf("rheotest: %v", err)
	}
}
