package jobs

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/internal/rheohook"
)

// An erasure empties rows instead of deleting them, because a handler that is running or about to start would write
// the data back into a new row. It takes three steps, each of which can be repeated:
//
//  1. It empties the rows of the matching events in the log, and adds empty rows for unfinished events that have none.
//  2. It erases the events.
//  3. It empties the remaining rows that match, whose events were scheduled, trimmed or erased earlier.

// Erase does what [rheo.Stream.Erase] does for the queue's stream, and also removes the key, arguments, metadata, error
// and result of the matching jobs, even if their events are already gone. It cancels those that are unfinished, and
// returns the number of jobs that it has erased. Call it for each queue, and repeat it until it succeeds.
//
// The filter can select by key, type, ID, payload and metadata. Without keys, Erase reads all of the stream's rows.
func (t *Table[X]) Erase(ctx context.Context, filter rheo.Filter) (int64, error) {
	e := &erasure{queue: t.queue, filter: filter}
	err := e.run(ctx)
	return e.erased, explainError("erase jobs", err, rheo.ErrAmbiguous)
}

// EraseKeys is like [Table.Erase] for the jobs that have one of the keys. With no keys it does nothing.
func (t *Table[X]) EraseKeys(ctx context.Context, keys ...string) (erased int64, err error) {
	if slices.Contains(keys, "") {
		return 0, explainError("erase jobs", errkind.Invalidf("key", "is empty, so nothing was erased"), nil)
	}
	for some := range slices.Chunk(keys, listSize) {
		n, err := t.Erase(ctx, rheo.Filter{Keys: some})
		erased += n
		if err != nil {
			return erased, err
		}
	}
	return erased, nil
}

type erasure struct {
	*queue
	filter  rheo.Filter
	matches func(*rheo.Event) bool
	erased  int64
}

func (e *erasure) run(ctx context.Context) (err error) {
	e.matches, err = rheohook.Jobs.ParseErasure(e.filter)
	if err != nil {
		return err
	}
	isUnknown := func(c rheo.Condition) bool {
		return slices.Contains([]string{"timestamp", "partition", "sequence"}, c.Field)
	}
	if !e.filter.Since.IsZero() || !e.filter.Before.IsZero() || slices.ContainsFunc(e.filter.Where, isUnknown) {
		return errkind.Invalidf("filter", "selects by time or position, which a job's row doesn't record; select by key, type, ID, payload or metadata")
	}
	if err := e.eraseLogged(ctx); err != nil {
		return err
	}
	if _, err := e.stream.Erase(ctx, e.filter); err != nil {
		return err
	}
	if len(e.filter.Keys) == 0 {
		err = e.eraseMatching(ctx, "list_page")
	}
	for i := 0; i < len(e.filter.Keys) && err == nil; i++ {
		err = e.eraseMatching(ctx, "list_page_of_key", e.filter.Keys[i])
	}
	if err != nil {
		return err
	}
	return e.db.removeFreeKeys(ctx)
}

func (e *erasure) eraseLogged(ctx context.Context) error {
	info, err := e.group.Info(ctx)
	if err != nil {
		return err
	}
	var ids []string
	for event, err := range e.stream.Query(ctx, e.filter, nil) {
		if err != nil {
			return err
		}
		id, r, err := e.findRecordOf(ctx, &event)
		if err != nil {
			return err
		}
		if r == nil && event.Partition < len(info.Partitions) && event.Sequence > info.Partitions[event.Partition].Frontier {
			r = e.newRecord(id, &rheo.Event{Type: event.Type, Payload: []byte("null")}, event.Timestamp)
			r.Status = Cancelled
			r.isCancelRequested = true // so that RemoveOld leaves the row to a handler that is about to start
			r.partition = event.Partition
			r.sequence = event.Sequence
			if _, err := e.db.addRecord(ctx, r); err != nil {
				return err
			}
		}
		ids = append(ids, id)
	}
	return e.eraseRows(ctx, ids)
}

func (e *erasure) eraseMatching(ctx context.Context, statement string, parameters ...any) error {
	for after := ""; ; {
		records, err := e.db.direct().readRecords(ctx, statement, append([]any{e.stream.Name(), after, listSize}, parameters...)...)
		if err != nil || len(records) == 0 {
			return err
		}
		var ids []string
		for _, r := range records {
			if !r.isErased() && e.matchesRecord(r) {
				ids = append(ids, r.ID)
			}
		}
		if err := e.eraseRows(ctx, ids); err != nil {
			return err
		}
		after = records[len(records)-1].ID
	}
}

// matchesRecord tries the job's ID with and without the stream's name, because the event may have had either.
func (e *erasure) matchesRecord(r *record) bool {
	event := rheo.Event{ID: r.ID, Type: r.Type, Key: r.Key, Payload: []byte(r.Args)}
	_ = json.Unmarshal([]byte(r.metadata), &event.Metadata) // fails only if the column is empty
	if e.matches(&event) {
		return true
	}
	event.ID = r.ID[len(r.Stream)+1:]
	return len(e.filter.IDs) > 0 && e.matches(&event)
}

func (e *erasure) eraseRows(ctx context.Context, ids []string) error {
	rows, err := e.db.updateList(ctx, "erase", ids, time.Now().UnixMicro())
	e.erased += rows
	return err
}
