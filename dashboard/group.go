package dashboard

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/diagnosis"
	"github.com/rheo-go/rheo/jobs"
)

// The group page answers "is it keeping up, and if not, why?". It shows the problems (problems.go), the partition
// diagrams (ledger.go), the keys, the retries by reason, and the processes. The verdict, its main cause and the charts
// must fit on the first screen.

type groupPage struct {
	rheo.GroupInfo
	Title, Text string
	Warning     string // a notice about what could not be read
	Sample      string // a notice about what is based on a sample
	Report      diagnosis.Report
	Problems    []problem
	Strips      []strip // the partitions that get a large diagram
	All         []strip // small diagrams of all partitions; empty if Strips has them all
	Hidden      int     // the number of partitions without a diagram
	Keys        keyList
	HandlerTime time.Duration // 0 if no process has reported it
	Consumers   []processRow
	Work        []workRow
	Retries     []reasonView
	MoreReasons int64
	ListCommand string     // lists the pending events; set if Retries leaves some out
	Event       *eventView // the selected event among Retries
	Charts      []*chart
	Settings    string
	Changed     string // describes the last change to the settings
	Actions     []offer
	Queue       *queueRow     // set if the group runs jobs
	Priority    jobs.Priority // set if its queue has several
}

func (v *view) loadGroup(ctx context.Context) (any, error) {
	id := v.groupID()
	g, err := v.findGroup(ctx, id)
	if err != nil {
		return nil, err
	}
	var pending []pendingEvent
	var pendingErr error
	var reading sync.WaitGroup
	reading.Go(func() { pending, pendingErr = v.pendingEvents(ctx, g) })
	states, err := v.readStates(ctx, g.ID+" "+id.Stream+"\n"+id.Group, *g)
	reading.Wait()
	if err != nil {
		return nil, err
	}
	state := new(diagnosis.State)
	*state = states[0] // requests share the original
	page := &groupPage{GroupInfo: *g, Charts: newCharts(v.history.pointsOf(g, state.Timeline.Samples), hasFilter(g)), Settings: describeSettings(g)}
	page.Changed = describeLastChange(g.Config.Revision, g.LastChange)
	page.Sample = describeSample(pending)
	if pendingErr != nil {
		page.Warning = "The unfinished events could not be listed, so this page only shows their counts."
	}
	if v.StoreError != nil {
		page.Warning = "The store is not responding. These counts are from " + formatSeconds(v.countedAt()) + "."
	}
	v.addQueue(ctx, page, state)
	report := diagnosis.Diagnose(state)
	page.Report = report
	page.Problems = listProblems(state, &report)
	v.illustrate(page.Problems)
	page.Title, page.Text = describeGroup(g, page.Subject(), page.Problems, report.KeepsUp)
	page.Strips, page.All, page.Hidden = v.chooseStrips(v.drawPartitions(g, pending, pendingErr == nil))
	page.Consumers = v.listProcesses(g, pending)
	page.Work = v.listWork(id, pending)
	retries := retriesOf(id, pending)
	page.Keys, err = v.listKeys(ctx, g, state.Limits, pending, report.MayGiveUp)
	if err != nil {
		return nil, err
	}
	page.HandlerTime = cmp.Or(g.Sample(state.Now).HandlerTime, v.readHandlerTimes()[id])
	if len(retries) > 0 {
		page.Actions = append(page.Actions, v.offerRetryNow(g, pending, state.Limits)...)
		reasons, more := limitReasons(groupReasons(retries))
		page.Retries = v.showRetries(reasons, report.MayGiveUp)
		page.MoreReasons = more
		if more > 0 || slices.ContainsFunc(page.Retries, func(r reasonView) bool { return r.Hidden() > 0 }) {
			page.ListCommand = v.Command("pending", []string{id.Stream, id.Group})
		}
	}
	page.Event, err = v.selectFailure(ctx, page.Retries, id)
	if err != nil {
		page.Warning = cmp.Or(page.Warning, unreadEvent)
	}
	if page.Event != nil {
		isOutage := slices.ContainsFunc(page.Problems, func(p problem) bool { return p.Cause == diagnosis.AllFailing })
		if isOutage && v.Query.Get("event") == "" {
			// The event is only shown as an example of the outage, so don't suggest giving up on it.
			page.Event.Actions = nil
		}
	}
	page.Actions = append(page.Actions, v.offerPause(g), v.offerPauseOfKey(id), offer{
		Label: "Replay…", URL: "replay?" + id.query().Encode(), CanClick: true, IsPage: true,
	})
	return page, nil
}

// addQueue relates a group that runs jobs to its queue. The page still works if the jobs can't be read.
func (v *view) addQueue(ctx context.Context, page *groupPage, state *diagnosis.State) {
	id := groupID{page.Stream, page.Name}
	page.Priority = v.Progress.findPriority(id)
	if v.StoreError != nil || !slices.Contains(v.Progress.findStream(id.Stream).jobGroups(), id.Group) {
		return
	}
	q, _, err := v.findQueue(ctx, id)
	if err != nil {
		page.Warning = cmp.Or(page.Warning, describeUnreadJobs(err))
		return
	}
	row := newQueueRow(q)
	page.Queue = &row
	for i := range q.Priorities {
		if p := &q.Priorities[i]; p.Group.Stream == id.Stream {
			p.LeaveOutCancelled(state)
		}
	}
}

// Subject returns what the page's headlines call the group.
func (p *groupPage) Subject() string {
	if p.Priority != "" {
		return "The " + string(p.Priority) + " priority"
	}
	return p.Name
}

func (v *view) findGroup(ctx context.Context, id groupID) (*rheo.GroupInfo, error) {
	if g := v.Progress.findStream(id.Stream).findGroup(id.Group); g != nil {
		return g, nil
	}
	g, err := v.group(id).Info(ctx) // the group is either new or missing, and Info tells which
	if errors.Is(err, rheo.ErrNotFound) {
		return nil, fmt.Errorf("%w: there is no group %.100q in a stream %.100q; the overview lists all groups", rheo.ErrNotFound, id.Group, id.Stream)
	}
	return &g, err
}

func describeGroup(g *rheo.GroupInfo, subject string, problems []problem, keepsUp bool) (title, text string) {
	switch {
	case len(problems) > 0:
		title = subject + " " + problems[0].Summary
	case keepsUp:
		title = subject + " is keeping up"
	default:
		title = subject + " has " + countOf(g.Unfinished, "unfinished event")
	}
	if g.Unfinished == 0 {
		return title, "All events are finished."
	}
	unfinished := countVerb(g.Unfinished, "event", "is unfinished", "are unfinished")
	text = unfinished + ", the oldest from " + formatTime(g.OldestUnfinished) + "."
	if g.Lag > 10*g.Unfinished {
		text = fmt.Sprintf("The lag is %s, but only %s.", formatNumber(g.Lag), unfinished)
	}
	return title, text
}

func describeSettings(g *rheo.GroupInfo) string {
	c := &g.Config
	text := fmt.Sprintf("By default, a failed event is retried after %s, with exponential backoff up to %s.",
		formatDelay(c.MinRetryDelay), formatDelay(c.MaxRetryDelay))
	if c.MaxAttempts > 0 {
		text += " It becomes a dead letter after " + countOf(c.MaxAttempts, "attempt") +
			", unless its type has a policy, or sooner because of a rejection or a missing handler."
	}
	if c.Ordering == rheo.OrderingPartition {
		text += " Each partition is handled in order."
	}
	if c.Ordering == rheo.OrderingKey {
		text += " Events with the same key are handled in order."
	}
	if c.StrictOrder {
		text += " With StrictOrder, a failed or rejected event blocks its " + string(c.Ordering) + " until it succeeds or you give it up."
	}
	if c.MaxPerKey > 0 {
		text += " Each key has at most " + countOf(c.MaxPerKey, "event") + " in flight."
	}
	text += describeRates(c)
	if filter := string(rheo.JSON(c.Filter)); filter != "{}" {
		text += " The group only receives events that match " + formatLine(shorten(filter, 1000)) + "."
	}
	if g.Missed > 0 {
		text += " " + countVerb(g.Missed, "event", "was", "were") + " removed before the group could read them."
	}
	return text
}

// chooseStrips decides which partitions get a large diagram. With only a few partitions, all do. Otherwise only the
// slowest late or blocked partitions do, and up to 128 partitions get a small diagram.
func (v *view) chooseStrips(strips []strip) (large, small []strip, hidden int) {
	const (
		few  = 8
		most = 128
	)
	if len(strips) <= few {
		return strips, nil, 0
	}
	for _, s := range strips {
		if s.WaitingForTime > 0 || s.Blocked != "" || s.Unfinished > 0 && v.Age(s.OldestUnfinished) > 10*time.Second {
			large = append(large, s)
		}
	}
	slices.SortStableFunc(large, func(a, b strip) int { return a.OldestUnfinished.Compare(b.OldestUnfinished) })
	small = slices.Clone(strips)
	if len(small) > most {
		slices.SortStableFunc(small, func(a, b strip) int { return cmp.Compare(b.Lag, a.Lag) })
		hidden = len(small) - most
		small = small[:most]
		slices.SortFunc(small, func(a, b strip) int { return a.Partition - b.Partition })
	}
	for i := range small {
		small[i].Runs = joinLastRuns(small[i].Runs, 0)
	}
	placeRuns(small)
	return large[:min(len(large), few)], small, hidden
}

func (v *view) showRetries(reasons []*reason, mayGiveUp bool) []reasonView {
	views := make([]reasonView, len(reasons))
	for i, r := range reasons {
		views[i] = newReasonView(r, func(f *failure) string {
			q := f.groupID.query()
			q.Set("event", f.position.String())
			return "group?" + q.Encode() + "#event"
		})
		if len(r.Failures) > 1 && mayGiveUp {
			views[i].Actions = []offer{v.offer(giveUp, selection{groupID: r.groupID, Reason: r.Text, HasReason: true}, r.Failures...)}
		}
	}
	return views
}
