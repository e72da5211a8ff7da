package jobs

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/jobtable"
	"github.com/rheo-go/rheo/internal/rheohook"
)

// To run a finished job again, we first make its row queued and then have its event redelivered. If we crash in between,
// the table's consumer notices that the event isn't coming, and marks the job as failed with that reason.

const (
	changedMeanwhile = "they had changed in the meantime"
	twinHasKey       = "another unique job has their key"
)

func (p *Plan) retryRows(ctx context.Context, planned []*jobtable.Row, outcome *Outcome) error {
	planned, postponed := splitRows(planned, (*jobtable.Row).IsFinished)
	if err := p.runPostponed(ctx, postponed, outcome); err != nil || len(planned) == 0 {
		return err
	}
	rows, err := jobtable.Reread(ctx, planned, jobtable.State)
	if err != nil {
		return err
	}
	versions := make(map[string]int64)
	for _, r := range planned {
		versions[r.ID] = r.Version
	}
	rows = slices.DeleteFunc(rows, func(r *jobtable.Row) bool { return !r.IsFinished() || r.IsErased || r.Version != versions[r.ID] })
	outcome.skip(changedMeanwhile, len(planned)-len(rows))
	unpublished, rows := splitRows(rows, (*jobtable.Row).IsUnpublished)
	members, others := splitRows(rows, (*jobtable.Row).IsMember)
	for _, rows := range [][]*jobtable.Row{members, others} { // a last job must find its members unfinished
		for group, ofGroup := range p.splitByGroup(rows) {
			if err := p.retryInGroup(ctx, group, ofGroup, outcome); err != nil {
				return err
			}
		}
	}
	waiting, _, err := jobtable.RequeueAll(ctx, unpublished, func(r *jobtable.Row) bool { return r.Repeat(0, 0) })
	outcome.Changed += len(waiting)
	if err == nil {
		outcome.skip(changedMeanwhile, len(unpublished)-len(waiting))
	}
	return err
}

func (p *Plan) retryInGroup(ctx context.Context, group *rheo.Group, rows []*jobtable.Row, outcome *Outcome) error {
	fates, err := rheohook.Jobs.FindFates(group, ctx, rows)
	if err != nil {
		return err
	}
	var withEvents []*jobtable.Row
	fateOf := make(map[string]jobtable.Fate)
	needsRepair := make(map[string]bool)
	for i, r := range rows {
		f := fates[i]
		switch {
		case f.Kind == jobtable.Erased:
			outcome.skip("their events have been erased", 1)
		case f.Kind == jobtable.Gone, f.Kind > jobtable.Dead && !f.IsInLog:
			if err := p.publishAgain(ctx, group.Stream(), r, outcome); err != nil {
				return err
			}
		default:
			withEvents = append(withEvents, r)
			fateOf[r.ID] = f
			// A worker that has the event of a cancelled job can't skip it without noticing our change.
			isComing := f.Kind == jobtable.Scheduled || f.Kind == jobtable.Due || f.Kind == jobtable.InFlight && r.IsCancelRequested
			needsRepair[r.ID] = !isComing
		}
	}
	edited, twins, err := jobtable.RequeueAll(ctx, withEvents, func(r *jobtable.Row) bool {
		return r.Repeat(fateOf[r.ID].Partition, fateOf[r.ID].Sequence)
	})
	var toReopen []jobtable.Fate
	for _, r := range edited {
		if needsRepair[r.ID] {
			toReopen = append(toReopen, fateOf[r.ID])
		}
	}
	if err := cmp.Or(rheohook.Jobs.Reopen(group, ctx, toReopen), err); err != nil {
		return err
	}
	outcome.Changed += len(edited)
	outcome.skip(twinHasKey, twins)
	outcome.skip(changedMeanwhile, len(withEvents)-len(edited)-twins)
	return nil
}

// publishAgain retries a job whose event is gone. Swapping the row and appending the event are one transaction, so an
// erasure that has cleared the row in between also prevents the append.
func (p *Plan) publishAgain(ctx context.Context, stream *rheo.Stream, old *jobtable.Row, outcome *Outcome) error {
	client, err := rheohook.Jobs.DescribeClient(p.client, ctx)
	if err != nil {
		return err
	}
	withArgs, err := jobtable.Reread(ctx, []*jobtable.Row{old}, jobtable.WithArgs)
	if err != nil || len(withArgs) == 0 {
		outcome.skip(changedMeanwhile, 1)
		return err
	}
	event := rheo.Event(withArgs[0].Event(1))
	event.Timestamp = time.Time{}
	runAt := time.UnixMicro(old.RunAt)
	var isSwapped bool
	var twin string
	err = client.Pool.RunTx(ctx, func(ctx context.Context, tx jobtable.Tx) (err error) {
		row := *old
		row.Repeat(0, 0)
		isSwapped, twin, err = old.Table.SwapInTx(ctx, tx, old, &row)
		if err != nil || !isSwapped {
			return err
		}
		if time.Until(runAt) > 0 {
			return stream.ScheduleTx(ctx, tx.(rheo.Tx), rheo.ScheduledEvent{Event: event, At: runAt})
		}
		return stream.AppendTx(ctx, tx.(rheo.Tx), event)
	})
	switch {
	case err != nil:
		return err
	case twin != "":
		outcome.skip(twinHasKey, 1)
	case !isSwapped:
		outcome.skip(changedMeanwhile, 1)
	default:
		outcome.Changed++
	}
	return nil
}
