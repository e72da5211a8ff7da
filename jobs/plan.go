package jobs

import (
	"cmp"
	"context"
	"iter"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/errkind"
	"github.com/rheo-go/rheo/internal/jobtable"
	"github.com/rheo-go/rheo/internal/rheohook"
	"github.com/rheo-go/rheo/store"
)

// Plan is a set of jobs to cancel or to run again. It lets you show their number before you act.
type Plan struct {
	// Count is the number of jobs, and ByStatus divides it by the status that they had.
	Count    int
	ByStatus map[Status]int

	client  *rheo.Client
	isRetry bool
	rows    []*jobtable.Row
	rowless []*jobtable.Row

	// These are set for a retry. postponed has those of the rows that are waiting for a time.
	selection *selection
	postponed map[*jobtable.Row]*postponement
}

// Outcome says what [Plan.Apply] has done.
type Outcome struct {
	// Changed is the number of jobs that were cancelled, will run again, or have become due.
	Changed int
	// Skipped counts the others by the reason, such as "they had finished in the meantime".
	Skipped map[string]int
	// Obstacles says what still holds back the jobs that have become due, such as "no worker is running". If there are
	// many, it goes by a few of each priority.
	Obstacles []string
}

func (o *Outcome) skip(reason string, count int) {
	if count == 0 {
		return
	}
	if o.Skipped == nil {
		o.Skipped = make(map[string]int)
	}
	o.Skipped[reason] += count
}

// PlanCancel selects the matching jobs that are unfinished, including appended and scheduled ones that have no row yet.
// Applying the plan cancels them as [Table.Cancel] does. It leaves out the runs of periodic jobs that aren't due yet, unless
// the filter has their IDs.
//
// PlanCancel and PlanRetry return [rheo.ErrInvalid] for an empty filter, and for one that has an empty list or an empty
// string in a list, so that a mistake cannot widen the selection.
func (a *Admin) PlanCancel(ctx context.Context, filter Filter) (plan *Plan, err error) {
	s, err := a.selectForChange(ctx, &filter)
	if err == nil {
		plan, err = s.planCancel(ctx, new(jobtable.DueTimes))
	}
	return plan, wrapError("select the jobs to cancel", err)
}

// PlanRetry selects the matching jobs that have succeeded, failed or been cancelled, unless they have been erased.
// Applying the plan makes them [Queued] and runs them again, even in a group whose later jobs have already run.
//
// A job keeps its ID, its RunAt and its attempts, and loses its result. One whose RunAt is still ahead waits for it. If
// retention has removed a job's event, the event is appended again, so the stream's other groups get it again too. The last job
// of a batch waits for any unfinished members, including those that the plan retries.
//
// If the filter's Statuses name [Queued] or [Retrying], the plan also takes the jobs with that status that are waiting for a
// time, even if they have no row yet, and makes them due as [Table.RunNow] does.
func (a *Admin) PlanRetry(ctx context.Context, filter Filter) (plan *Plan, err error) {
	s, err := a.selectForChange(ctx, &filter)
	if err == nil {
		plan, err = s.planRetry(ctx)
	}
	return plan, wrapError("select the jobs to retry", err)
}

func (a *Admin) selectForChange(ctx context.Context, f *Filter) (*selection, error) {
	if f.Streams != nil && len(f.Streams) == 0 || f.Statuses != nil && len(f.Statuses) == 0 {
		return nil, errkind.Invalidf("filter", "has an empty list, so nothing was done; to leave it out, set it to nil")
	}
	lists := len(f.Streams) + len(f.Statuses) + len(f.IDs) + len(f.Keys) + len(f.Types) + len(f.Where)
	if lists == 0 && f.Group == "" && f.BatchID == "" && f.Since.IsZero() && f.Before.IsZero() {
		return nil, errkind.Invalidf("filter", "must not be empty; name at least a stream")
	}
	return a.selectJobs(ctx, f, true)
}

func (p *Plan) count() {
	p.Count = len(p.rowless) + len(p.rows)
	p.ByStatus = make(map[Status]int)
	for _, r := range slices.Concat(p.rowless, p.rows) {
		p.ByStatus[Status(r.Status)]++
	}
}

func (p *Plan) addRow(r *jobtable.Row) {
	r.Args = "" // a plan can have many rows
	r.Metadata = ""
	p.rows = append(p.rows, r)
}

// planCancel looks for jobs without a row first, so that it can't miss one that gets its row in between.
func (s *selection) planCancel(ctx context.Context, due *jobtable.DueTimes) (*Plan, error) {
	p := &Plan{ByStatus: make(map[Status]int), client: s.client}
	if !s.keepStatuses(jobtable.UnfinishedStatuses) {
		return p, nil
	}
	isNewer := func(r *jobtable.Row) bool { return !s.filter.AsOf.IsZero() && r.AddedAt().After(s.filter.AsOf) }
	asOf := cmp.Or(s.filter.AsOf, time.Now())
	isSpared := func(r *jobtable.Row) bool { return len(s.filter.IDs) == 0 && r.IsOccurrenceAfter(asOf) }
	isCounted := make(map[string]bool)
	if slices.Contains(s.search.Statuses, jobtable.Queued) {
		rowless, err := s.listRowless(ctx, due)
		if err != nil {
			return nil, err
		}
		for _, r := range rowless {
			isRepeated := r.ID != "" && isCounted[r.ID]
			isLate := r.Sequence != 0 && isNewer(r) // a scheduled event doesn't say when it was added
			if !isRepeated && !isLate && !isSpared(r) {
				p.rowless = append(p.rowless, r)
				isCounted[r.ID] = true
			}
		}
	}
	for r, err := range s.listRows(ctx) {
		if err != nil {
			return nil, err
		}
		if !isNewer(r) && !isCounted[r.ID] && !isSpared(r) {
			p.addRow(r)
		}
	}
	p.rows = slices.Concat(splitForCancel(p.rows)...)
	p.count()
	return p, nil
}

func splitRows(rows []*jobtable.Row, isChosen func(*jobtable.Row) bool) (chosen, others []*jobtable.Row) {
	for _, r := range rows {
		if isChosen(r) {
			chosen = append(chosen, r)
		} else {
			others = append(others, r)
		}
	}
	return chosen, others
}

func (s *selection) newRetryPlan() *Plan {
	return &Plan{ByStatus: make(map[Status]int), client: s.client, isRetry: true, selection: s, postponed: make(map[*jobtable.Row]*postponement)}
}

func (s *selection) planRetry(ctx context.Context) (*Plan, error) {
	p := s.newRetryPlan()
	statuses := jobtable.FinishedStatuses
	if len(s.search.Statuses) > 0 {
		statuses = slices.Concat(statuses, postponedStatuses)
	}
	if !s.keepStatuses(statuses) {
		return p, nil
	}
	var unfinished []*jobtable.Row
	unseenIDs := slices.Clone(s.filter.IDs)
	for r, err := range s.listRows(ctx) {
		if err != nil {
			return nil, err
		}
		unseenIDs = slices.DeleteFunc(unseenIDs, func(id string) bool { return id == r.ID })
		hasChanged := !s.filter.AsOf.IsZero() && r.UpdatedAt > s.filter.AsOf.UnixMicro()
		switch {
		case r.IsErased, hasChanged:
		case r.IsFinished():
			p.addRow(r)
		default:
			unfinished = append(unfinished, r)
		}
	}
	if err := p.addPostponed(ctx, unfinished, true); err != nil {
		return nil, err
	}
	if slices.Contains(s.search.Statuses, jobtable.Queued) && (len(s.filter.IDs) == 0 || len(unseenIDs) > 0) {
		rowless, err := s.listRowless(ctx, new(jobtable.DueTimes))
		if err == nil {
			err = p.addPostponed(ctx, rowless, false)
		}
		if err != nil {
			return nil, err
		}
	}
	p.rows = slices.Concat(splitRows(p.rows, (*jobtable.Row).IsMember)) // or a last job would start before its members have been retried
	p.count()
	return p, nil
}

// Narrow calls keep for each of the plan's jobs, and leaves out those for which it returns false. Use it to act, in a later
// request, on just the jobs that a user has confirmed. A job's version changes whenever it starts or is retried.
func (p *Plan) Narrow(keep func(id string, version int64) bool) {
	isLeftOut := func(r *jobtable.Row) bool { return !keep(r.ID, r.Version) }
	p.rowless = slices.DeleteFunc(p.rowless, isLeftOut)
	p.rows = slices.DeleteFunc(p.rows, isLeftOut)
	p.count()
}

// Apply acts on the jobs that the plan has counted, and on no others. It works in batches, so after an error the outcome
// says how far it has come, and you can make a new plan for the rest.
func (p *Plan) Apply(ctx context.Context) (Outcome, error) {
	outcome, err := p.apply(ctx)
	if p.isRetry {
		return outcome, wrapError("retry jobs", err)
	}
	return outcome, wrapError("cancel jobs", err)
}

func (p *Plan) apply(ctx context.Context) (outcome Outcome, err error) {
	for rows := range slices.Chunk(p.rowless, jobtable.ListSize) {
		if err := p.cancelRowless(ctx, rows, &outcome); err != nil {
			return outcome, err
		}
	}
	act := cancelRows
	if p.isRetry {
		act = p.retryRows
	}
	for rows := range slices.Chunk(p.rows, jobtable.ListSize) {
		if err := act(ctx, rows, &outcome); err != nil {
			return outcome, err
		}
	}
	return outcome, nil
}

const finishedMeanwhile = "they had finished in the meantime"

func cancelRows(ctx context.Context, planned []*jobtable.Row, outcome *Outcome) error {
	rows, err := jobtable.Reread(ctx, planned, jobtable.State)
	if err != nil {
		return err
	}
	changed, err := jobtable.EditAll(ctx, rows, (*jobtable.Row).Cancel)
	outcome.Changed += changed
	if err == nil {
		outcome.skip(finishedMeanwhile, len(planned)-changed)
	}
	return err
}

// cancelRowless gives each job a cancelled row. One that has got a row since it was counted is cancelled as usual.
func (p *Plan) cancelRowless(ctx context.Context, planned []*jobtable.Row, outcome *Outcome) error {
	var rows []*jobtable.Row
	for _, r := range planned {
		if r.ID == "" {
			outcome.skip("they are scheduled, and another queue's job has their ID; cancel their events instead", 1)
			continue
		}
		row := *r
		row.Cancel()
		rows = append(rows, &row)
	}
	missed, err := jobtable.AddAll(ctx, rows)
	if err != nil {
		return err
	}
	added := slices.DeleteFunc(rows, func(r *jobtable.Row) bool { return slices.Contains(missed, r) })
	outcome.Changed += len(added)
	if err := p.eraseIfGone(ctx, added); err != nil {
		return err
	}
	own, err := jobtable.FindAdded(ctx, missed)
	if err != nil {
		return err
	}
	outcome.skip(changedMeanwhile, len(missed)-len(own))
	return cancelRows(ctx, own, outcome)
}

// eraseIfGone keeps a plan from bringing back the data of an event that has been erased since it was counted. An erasure
// that comes after this check finds the row.
func (p *Plan) eraseIfGone(ctx context.Context, added []*jobtable.Row) error {
	for group, rows := range p.splitByGroup(added) {
		fates, err := rheohook.Jobs.FindFates(group, ctx, rows)
		if err != nil {
			return err
		}
		var gone []*jobtable.Row
		for i, f := range fates {
			if f.Kind == jobtable.Erased || f.Kind == jobtable.Gone {
				gone = append(gone, rows[i])
			}
		}
		if _, err := jobtable.EditAll(ctx, gone, (*jobtable.Row).Erase); err != nil {
			return err
		}
	}
	return nil
}

func (p *Plan) splitByGroup(rows []*jobtable.Row) iter.Seq2[*rheo.Group, []*jobtable.Row] {
	byName := make(map[store.GroupName][]*jobtable.Row)
	for _, r := range rows {
		name := store.GroupName{Stream: r.Stream, Group: r.Group}
		byName[name] = append(byName[name], r)
	}
	return func(yield func(*rheo.Group, []*jobtable.Row) bool) {
		for name, rows := range byName {
			if !yield(p.client.Stream(name.Stream).Group(name.Group), rows) {
				return
			}
		}
	}
}
