package jobs

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/jobtable"
	"github.com/rheo-go/rheo/internal/rheohook"
	"github.com/rheo-go/rheo/internal/storehook"
)

// This file lets package rheotest read a queue's jobs.

// jobLister is a [Table] of any transaction type.
type jobLister interface {
	listAll(ctx context.Context, tx any) ([]Job, error)
}

func init() {
	storehook.RegisteredByJobs = storehook.ListJobs[Job](func(ctx context.Context, queue, tx any) ([]Job, error) {
		return queue.(jobLister).listAll(ctx, tx)
	})
}

// listAll reads even the streams through tx, because the pool may have no other connection.
func (t *Table[X]) listAll(ctx context.Context, tx any) (jobs []Job, err error) {
	var conn jobtable.Conn = t.own.client.Pool
	if tx != nil {
		conn, err = rheohook.Jobs.BindTx(t.own.stream.Client(), ctx, t.txs.Tx(*tx.(*X)))
		if err != nil {
			return nil, err
		}
	}
	own := t.own.stream.Name()
	for _, name := range jobtable.ListStreamNames(own) {
		stream, err := conn.FindStream(ctx, name)
		if name != own && (errors.Is(err, rheo.ErrNotFound) || err == nil && stream.ClassOf() != own) {
			continue
		}
		if err != nil {
			return nil, err
		}
		rows, err := t.own.table.ListAll(ctx, conn, stream, t.own.group.Name())
		if err != nil {
			return nil, err
		}
		for _, r := range rows {
			jobs = append(jobs, describeJob(r))
		}
	}
	slices.SortFunc(jobs, func(a, b Job) int { return cmp.Or(a.RunAt.Compare(b.RunAt), cmp.Compare(a.ID, b.ID)) })
	return jobs, nil
}
