package jobtable

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rheo-go/rheo/internal/match"
	"github.com/rheo-go/rheo/internal/phash2"
	"github.com/rheo-go/rheo/store"
)

// The statuses, which package jobs documents.
const (
	Waiting   = "waiting"
	Queued    = "queued"
	Running   = "running"
	Retrying  = "retrying"
	Succeeded = "succeeded"
	Failed    = "failed"
	Cancelled = "cancelled"
)

// The statuses of unfinished jobs, of finished ones, and of all.
var (
	UnfinishedStatuses = []string{Waiting, Queued, Running, Retrying}
	FinishedStatuses   = []string{Succeeded, Failed, Cancelled}
	Statuses           = []string{Waiting, Queued, Running, Retrying, Succeeded, Failed, Cancelled}
)

// UniqueEntry is the metadata entry of a unique job's event, and holds "true" or a period. It is stored, so it can't change.
const UniqueEntry = "rheo_unique"

// Row is a job. Its times are in microseconds since 1970.
type Row struct {
	Table                   *Table
	ID                      string
	StreamID, Stream, Group string
	Type, Key               string
	queueID                 string // see Stream.QueueID
	// BatchID is the ID of the job that waits for this one. That job has its own ID here until it is published.
	BatchID string

	// These say where the job's event is. The position is unset until the first delivery.
	eventID   string
	Partition int
	Sequence  int64
	eventTime int64

	Status            string
	Attempt           int
	Error             string
	attempts          string    // JSON
	decodedAttempts   []Attempt // nil unless this process has set them
	IsUnique          bool
	IsCancelRequested bool // and the job's event has yet to be skipped
	IsErased          bool
	RunAt, UpdatedAt  int64

	UniqueKey string // set while the job keeps out its twins
	// savedKey is the former UniqueKey of a running job that is being cancelled, or a copy of a period's key (period.go).
	// Its column is stopping_key.
	savedKey string

	// Version identifies the job's latest run. Only a start and a request to run the job again change it.
	Version int64
	// revision changes with every write. It is 0 for a job that is as Insert has left it.
	revision int64

	// These depend on the Detail with which the row was read. A swap leaves the result and the progress alone if
	// they are nil.
	Args, Metadata   string
	Result, Progress *string

	streamKey int64 // only for a new row
}

// Detail says how much of a row to read.
type Detail int

// Each Detail includes those before it.
const (
	State Detail = iota
	WithMetadata
	WithArgs
	WithProgress
	WithShortResult // leaves Result nil if it is long
	Whole
)

func (r *Row) scan(rows Rows, detail Detail) error {
	var isEncoded bool
	targets := []any{
		&r.ID, &r.StreamID, &r.Stream, &r.Group, &r.Type, &r.Key, &r.eventID, &r.Status, &r.Attempt, &r.Error, &r.attempts, &r.IsUnique,
		&r.IsCancelRequested, &r.IsErased, &r.UniqueKey, &r.savedKey, &r.Version, &r.revision, &r.Partition, &r.Sequence,
		&r.eventTime, &r.RunAt, &r.UpdatedAt, &r.queueID, &r.BatchID,
	}
	if detail >= WithMetadata {
		targets = append(targets, &r.Metadata)
	}
	if detail >= WithArgs {
		targets = append(targets, &r.Args)
	}
	if detail >= WithProgress {
		targets = append(targets, &r.Progress)
	}
	if detail >= WithShortResult {
		targets = append(targets, &r.Result, &isEncoded)
	}
	if err := rows.Scan(targets...); err != nil || !isEncoded || r.Result == nil {
		return err
	}
	decoded, err := base64.StdEncoding.DecodeString(*r.Result)
	*r.Result = string(decoded)
	return err
}

// NewRow returns the row of a queued job that has yet to be delivered.
func (t *Table) NewRow(stream *Stream, group, id string, e *match.Event, runAt time.Time) *Row {
	r := &Row{
		Table: t, ID: id, StreamID: stream.ID, Stream: stream.Name, Group: group, Type: e.Type, Key: e.Key, eventTime: e.Timestamp.UnixMicro(),
		Status: Queued, IsUnique: e.Metadata[UniqueEntry] != "", RunAt: runAt.UnixMicro(), Args: string(e.Payload), streamKey: stream.Key,
		queueID: stream.QueueID,
	}
	if e.ID != id || !IsInserted(stream.Name, id) {
		r.eventID = e.ID
	}
	r.Metadata = encodeMetadata(e.Metadata)
	if period, _ := ParsePeriod(e.Metadata); period > 0 {
		r.savedKey = r.newPeriodKey(period)
	}
	r.UniqueKey = r.wantedKey()
	return r
}

func encodeMetadata(metadata map[string]string) string {
	if len(metadata) == 0 {
		return ""
	}
	encoded, _ := json.Marshal(metadata) // strings can always be encoded
	return string(encoded)
}

// listNewValues returns the arguments of the statement add.
func (r *Row) listNewValues() []any {
	return []any{
		r.ID, r.StreamID, r.Stream, r.Group, r.Type, Private(r.Key), r.eventID, Private(r.Args), Private(r.Metadata), r.Status, r.Attempt,
		Private(r.Error), r.attemptsValue(), r.IsUnique, nullIfEmpty(r.UniqueKey), r.IsCancelRequested, r.Version, r.revision, r.Partition,
		r.Sequence, r.eventTime, r.RunAt, r.UpdatedAt, r.queueID, r.BatchID, r.savedKey, r.streamKey,
	}
}

func nullIfEmpty(text string) any {
	if text == "" {
		return nil
	}
	return text
}

// IsFinished reports whether the job has succeeded, failed or been cancelled.
func (r *Row) IsFinished() bool {
	return r.Status == Succeeded || r.Status == Failed || r.Status == Cancelled
}

// IsUnpublished reports whether the job is the last of a batch, and has never had an event.
func (r *Row) IsUnpublished() bool { return r.BatchID == r.ID }

// IsMember reports whether the job is one of those for which the last job of a batch waits.
func (r *Row) IsMember() bool { return r.BatchID != "" && r.BatchID != r.ID }

// wantedKey returns the UniqueKey that the job has while it is unfinished.
func (r *Row) wantedKey() string {
	switch {
	case !r.IsUnique:
		return ""
	case r.HasPeriod():
		return r.savedKey
	}
	return r.newKey()
}

// newKey returns a unique key that is the same in all of a queue's classes. It is stored, so it can't change.
func (r *Row) newKey(extra ...string) string {
	queue := r.Stream
	if r.queueID != "" {
		queue = queue[:strings.LastIndex(queue, classSeparator)]
	}
	parts := append([]string{queue, r.Group, r.Type, r.Key}, extra...)
	sum := sha256.Sum256([]byte(strings.Join(parts, "\x00")))
	return hex.EncodeToString(sum[:16]) + cmp.Or(r.queueID, r.StreamID)
}

// Event returns what the row knows of its event. It has the payload and the metadata if the row was read with them.
func (r *Row) Event(partitions int) match.Event {
	e := match.Event{
		ID: r.ListEventIDs()[0], Type: r.Type, Key: r.Key, Payload: []byte(cmp.Or(r.Args, "null")), Stream: r.Stream,
		Timestamp: time.UnixMicro(cmp.Or(r.eventTime, r.RunAt)).UTC(), Partition: r.Partition, Sequence: r.Sequence,
	}
	_ = json.Unmarshal([]byte(r.Metadata), &e.Metadata) // fails only if the column is empty
	if r.Sequence == 0 {
		e.Partition = phash2.Partition(cmp.Or(e.Key, e.ID), partitions)
	}
	return e
}

// Matches applies a filter to the job's event, and fails only if ctx is done. Read the row with the Detail from [DetailFor].
func (r *Row) Matches(ctx context.Context, where []store.Predicate, partitions int) (bool, error) {
	if len(where) == 0 {
		return true, nil
	}
	isOnSequence := func(p store.Predicate) bool { return p.Field == "sequence" }
	if r.Sequence == 0 && slices.ContainsFunc(where, isOnSequence) {
		return false, nil
	}
	e := r.Event(partitions)
	return match.Check(ctx, where, &e)
}

// DetailFor returns how much of a row a filter needs.
func DetailFor(where []store.Predicate) Detail {
	if slices.ContainsFunc(where, func(p store.Predicate) bool { return p.Field == "payload" }) {
		return WithArgs
	}
	if slices.ContainsFunc(where, func(p store.Predicate) bool { return p.Field == "metadata" }) {
		return WithMetadata
	}
	return State
}

// ListEventIDs returns the IDs that the job's event may have, the likelier one first. There are two if the row is
// older than the column event_id.
func (r *Row) ListEventIDs() []string {
	if r.eventID != "" {
		return []string{r.eventID}
	}
	id := strings.TrimSuffix(r.ID, formatSuffix(r.Group, r.Partition, r.Sequence))
	short := strings.TrimPrefix(id, r.Stream+"/")
	switch {
	case len(id) > store.MaxNameBytes:
		return []string{short}
	case IsInserted(r.Stream, id):
		return []string{id}
	}
	return []string{short, id}
}

// AddedAt returns when the job was inserted, or else its event's timestamp.
func (r *Row) AddedAt() time.Time {
	if !IsInserted(r.Stream, r.ID) {
		return time.UnixMicro(min(r.RunAt, r.UpdatedAt))
	}
	micros, _ := strconv.ParseInt(strings.TrimPrefix(r.ID, r.Stream+"/")[:13], 16, 64) // it has only hexadecimal digits
	return time.UnixMicro(micros)
}

// JobID makes an event's ID start with the stream's name, because two queues can have events with the same ID.
func JobID(stream, eventID string) string {
	prefix := stream + "/"
	if strings.HasPrefix(eventID, prefix) {
		return eventID
	}
	return prefix + eventID
}

// formatSuffix returns what follows a job's ID if another job has taken that.
func formatSuffix(group string, partition int, sequence int64) string {
	return fmt.Sprintf("#%s/%d/%d", group, partition, sequence)
}

// NewEventID returns an ID that is also the job's, unless the stream's name is too long for that. It starts with the
// time, so that new rows lie together in the table's indexes.
func NewEventID(stream string, now time.Time) string {
	id := fmt.Sprintf("%013x%s", now.UnixMicro(), rand.Text()[:13])
	if len(JobID(stream, id)) > store.MaxNameBytes {
		return id
	}
	return JobID(stream, id)
}

// IsInserted reports whether the ID of an event or a job comes from [NewEventID].
func IsInserted(stream, id string) bool {
	const half = 13
	id = strings.TrimPrefix(id, stream+"/")
	return len(id) == 2*half && strings.Trim(id[:half], "0123456789abcdef") == "" && strings.Trim(id[half:], "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567") == ""
}

// cleanText removes the bytes that PostgreSQL refuses in a text column.
func cleanText(s string) string { return strings.ToValidUTF8(strings.ReplaceAll(s, "\x00", ""), "") }

// IsText reports whether s could be an ID or a key.
func IsText(s string) bool { return s != "" && s == cleanText(s) }
