package jobs

import (
	"context"
	"math/rand/v2"
	"strings"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/internal/storeparts"
)

// Import is for programs that have copied the file jobs.go from an earlier release. It moves the queue's jobs from that
// file's table, whose name is usually "jobs", into this one, and returns their number. Jobs keep their IDs, and those
// with a key stay unique, as they were. If a twin has been inserted here in the meantime, the older job is cancelled.
//
// Stop the processes that use the copy, and call Import for each queue before you run its consumer. It is safe to
// repeat, also in several processes at once. When the old table is empty, remove the call and drop that table.
func (t *Table[X]) Import(ctx context.Context, from string) (int64, error) {
	moved, err := t.queue.importJobs(ctx, from)
	return moved, explainError("import jobs", err, rheo.ErrAmbiguous)
}

func (q *queue) importJobs(ctx context.Context, from string) (moved int64, err error) {
	if q.db.dialect == mysql || from == q.db.name {
		return 0, errkind.Invalidf("table", "%q cannot come from a copy of jobs.go, which has its own table on PostgreSQL or SQLite", from)
	}
	old, err := newDatabase(q.db.pool, q.db.dialect, from)
	if err != nil {
		return 0, err
	}
	for after := ""; ; {
		records, err := q.readCopied(ctx, old, after)
		if err != nil || len(records) == 0 {
			return moved, err
		}
		var ids []string
		for _, r := range records {
			if !strings.HasPrefix(r.ID, q.stream.Name()+"/") {
				continue
			}
			if err := q.importRecord(ctx, r); err != nil {
				return moved, err
			}
			ids = append(ids, r.ID)
		}
		rows, err := old.updateList(ctx, "remove_copied", ids)
		moved += rows
		if err != nil {
			return moved, err
		}
		after = records[len(records)-1].ID
	}
}

// importRecord returns nil only if the table has the job afterwards, so that its old row can be deleted.
func (q *queue) importRecord(ctx context.Context, r *record) error {
	for range maxTries {
		isAdded, err := q.db.addRecord(ctx, r)
		if err != nil || isAdded {
			return err
		}
		existing, err := q.db.findRecord(ctx, r.ID)
		if err != nil || existing != nil {
			return err
		}
	}
	return errKeyBusy
}

func (q *queue) readCopied(ctx context.Context, old *database, after string) (records []*record, err error) {
	err = old.direct().query(ctx, "list_copied", []any{after, listSize}, func(row storeparts.Row) error {
		r := &record{Job: Job{Stream: q.stream.Name()}, group: q.group.Name(), version: rand.Int64()}
		err := row.Scan(&r.ID, &r.Type, &r.Key, &r.Args, &r.Status, &r.Attempt, &r.Error, &r.Result, &r.isCancelRequested, &r.RunAt, &r.UpdatedAt)
		r.isUnique = r.Key != ""
		r.isCancelRequested = r.isCancelRequested && r.Status != Succeeded
		if r.isErased() { // the file stored a missing payload as it was
			r.Args = "null"
		}
		records = append(records, r)
		return err
	})
	return records, err
}
