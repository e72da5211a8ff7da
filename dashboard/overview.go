package dashboard

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/diagnosis"
)

// The overview answers "is something wrong?". It lists the problems of all groups, most urgent first, followed by the
// job queues and a table of the other groups for each stream.

type overviewPage struct {
	Title, Text  string
	Warning      string
	Problems     []problem
	MoreProblems int64
	Tables       []groupTable
	MoreStreams  int64
	Queues       []queueRow
	MoreQueues   int64
}

const (
	maxProblems = 12
	maxTables   = 100
	maxQueues   = 20
)

func (v *view) loadOverview(ctx context.Context) (any, error) {
	if v.Progress == nil {
		return nil, v.StoreError
	}
	page := &overviewPage{Title: "No streams yet", Text: "A stream appears here once your service has created it. Or create one now:"}
	ofQueues := v.addQueues(ctx, page)
	var groups []rheo.GroupInfo
	for _, s := range v.Progress.Streams {
		if ofQueues.total > 0 && len(s.JobTables) > 0 {
			inQueues := s.jobGroups()
			s.Groups = slices.DeleteFunc(slices.Clone(s.Groups), func(g rheo.GroupInfo) bool { return slices.Contains(inQueues, g.Name) })
			if len(s.Groups) == 0 {
				continue
			}
		}
		groups = append(groups, s.Groups...)
		page.Tables = append(page.Tables, v.newGroupTable(&s, len(v.Progress.Streams)))
	}
	var states []diagnosis.State
	if v.StoreError == nil {
		var err error
		if states, err = v.readStates(ctx, "", groups...); err != nil {
			return nil, err
		}
	}
	ofGroups := verdicts{noun: "group", total: len(states)}
	partial := 0
	for i := range states {
		report := diagnosis.Diagnose(&states[i])
		ofGroups.add(report.KeepsUp, report.Findings)
		if len(report.Missing) > 0 {
			partial++
		}
		page.Problems = append(page.Problems, listProblems(&states[i], &report)...)
	}
	if partial > 0 {
		page.Warning = "Some details of " + countOf(partial, "group") + " could not be read in time. All counts are complete."
	}
	slices.SortStableFunc(page.Problems, func(a, b problem) int { return diagnosis.Compare(&a.Finding, &b.Finding) })
	if more := len(page.Problems) - maxProblems; more > 0 {
		page.Problems = page.Problems[:maxProblems]
		page.MoreProblems = int64(more)
	}
	v.illustrate(page.Problems)
	if more := len(page.Tables) - maxTables; more > 0 {
		slices.SortStableFunc(page.Tables, func(a, b groupTable) int { return cmp.Compare(b.urgency(), a.urgency()) })
		page.Tables = page.Tables[:maxTables]
		page.MoreStreams = int64(more)
	}
	if len(page.Tables)+len(page.Queues) > 0 {
		page.Title, page.Text = describeBoth(ofGroups, ofQueues)
	}
	return page, nil
}

// addQueues lists the queues and their problems. If they can't be read, it lists none, so that their groups appear instead.
func (v *view) addQueues(ctx context.Context, page *overviewPage) verdicts {
	if v.StoreError != nil {
		return verdicts{}
	}
	queues, err := v.readQueues(ctx, "")
	if err != nil {
		page.Warning = describeUnreadJobs(err)
	}
	counted := verdicts{noun: "queue", total: len(queues)}
	for i := range queues {
		q := &queues[i]
		var worst []diagnosis.Finding
		if len(q.Problems) > 0 {
			worst = append(worst, q.Problems[0].Finding)
		}
		counted.add(q.KeepsUp, worst)
		page.Problems = append(page.Problems, v.listQueueProblems(q)...)
	}
	page.Queues = listQueueRows(queues)
	if more := len(page.Queues) - maxQueues; more > 0 {
		page.Queues = page.Queues[:maxQueues]
		page.MoreQueues = int64(more)
	}
	return counted
}

// describeBoth leads with the groups, unless there are none or the queues are worse off.
func describeBoth(first, second verdicts) (title, text string) {
	if second.total == 0 {
		return first.describe()
	}
	if first.total == 0 || second.needAttention > first.needAttention {
		first, second = second, first
	}
	title, text = first.describe()
	if second.total > 0 {
		other, _ := second.describe()
		text = strings.TrimSpace(text + " " + other + ".")
	}
	return title, text
}

// verdicts counts groups or queues by health. One may fall into none of the categories, for example while catching up.
type verdicts struct {
	noun                                    string
	total, needAttention, keepUp, unchecked int
}

func (v *verdicts) add(keepsUp bool, findings []diagnosis.Finding) {
	switch {
	case keepsUp:
		v.keepUp++
	case len(findings) == 0 || findings[0].Severity == diagnosis.Info:
	case findings[0].Cause == diagnosis.Incomplete:
		v.unchecked++
	default:
		v.needAttention++
	}
}

func (v *verdicts) describe() (title, text string) {
	switch {
	case v.total == 0:
		return "No groups yet", "A group reads a stream. It appears here once your service has created it."
	case v.keepUp == v.total && v.total == 1:
		return "The " + v.noun + " is keeping up", ""
	case v.keepUp == v.total && v.total == 2:
		return "Both " + v.noun + "s are keeping up", ""
	case v.keepUp == v.total:
		return "All " + countOf(v.total, v.noun) + " are keeping up", ""
	case v.needAttention == 0 && v.unchecked > 0:
		title = countOf(v.unchecked, v.noun) + " could not be checked"
	case v.needAttention == 0:
		title = "No " + v.noun + " needs attention"
	default:
		title = countVerb(int64(v.needAttention), v.noun, "needs", "need") + " attention"
	}
	if v.keepUp > 0 {
		text = countVerb(int64(v.keepUp), v.noun, "is", "are") + " keeping up."
	}
	return title, text
}

type groupTable struct {
	Stream  string
	Arrives float64 // events per second
	Rows    []groupRow
	// Others counts the groups that get no row because they are not late, not paused and have no dead letters.
	Others int
}

func (t *groupTable) HasRate() bool {
	return slices.ContainsFunc(t.Rows, func(r groupRow) bool { return r.HasRate })
}

// urgency ranks the streams when not all fit on the page. Streams whose groups are furthest behind rank highest,
// followed by streams with a paused group or dead letters.
func (t *groupTable) urgency() (most time.Duration) {
	for i := range t.Rows {
		r := &t.Rows[i]
		switch {
		case r.IsLate():
			most = max(most, r.Age)
		case r.Paused != "" || r.DeadLetters > 0:
			most = max(most, 1)
		}
	}
	return most
}

type groupRow struct {
	rheo.GroupInfo
	Age     time.Duration
	X       float64 // the position of Age on the axis
	Handled float64 // events per second
	HasRate bool    // Handled is known
	Spark   string
}

func (r *groupRow) IsLate() bool { return r.Age >= 10*time.Second }

// OnlyRetries reports whether the group is late only because of delayed events and the events queued behind them.
func (r *groupRow) OnlyRetries() bool {
	return r.IsLate() && r.Paused == "" && r.WaitingForTime > 0 && r.NotReached+r.Ready == 0
}

// LateLabel returns a label such as "3 events" if only delayed events make the group late, or else "".
func (r *groupRow) LateLabel() string {
	if r.OnlyRetries() {
		return countOf(r.WaitingForTime+r.WaitingForKey, "event")
	}
	return ""
}

// newGroupTable returns a stream's table. If it has many groups and shares the page with other streams, the healthy
// groups are left out.
func (v *view) newGroupTable(s *streamProgress, streams int) groupTable {
	const most = 8
	table := groupTable{Stream: s.Name}
	for _, g := range s.Groups {
		row := groupRow{GroupInfo: g, Age: v.Age(g.OldestUnfinished)}
		row.X = ageX(row.Age)
		if points := v.history.pointsOf(&g, nil); len(points) > 0 {
			last := points[len(points)-1]
			row.Handled = last.Handled
			row.HasRate = !last.IsUnreported
			table.Arrives = last.Appended
			row.Spark = drawSpark(selectReported(points))
		}
		table.Rows = append(table.Rows, row)
	}
	if streams > 1 && len(table.Rows) > most {
		table.Rows = slices.DeleteFunc(table.Rows, func(r groupRow) bool { return !r.IsLate() && r.DeadLetters == 0 && r.Paused == "" })
		table.Others = len(s.Groups) - len(table.Rows)
	}
	return table
}
