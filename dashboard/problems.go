package dashboard

import (
	"context"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/diagnosis"
)

// Users shouldn't have to read numbers to notice that something is wrong. Package diagnosis turns a group's state into
// findings, and this file gives each finding an icon, a diagram, and a button or command.

type problem struct {
	groupID
	diagnosis.Finding
	Outlook string    // set only on one of a group's problems
	Line    string    // the suggested command, quoted for a shell
	Strip   *strip    // the first partition with a retry
	Bars    *bars     // when events became dead letters
	Resume  offer     // set if the group is paused
	Queue   *queueRow // set if this is a problem of a queue, which has no diagram and no state

	state *diagnosis.State
}

// Sign returns the name of the problem's icon.
func (p *problem) Sign() string {
	switch p.Cause {
	case diagnosis.DeadLetters:
		return "dead"
	case diagnosis.Retrying, diagnosis.KeyBlocked, diagnosis.SomeFailing, diagnosis.AllFailing, diagnosis.ProcessFailing:
		return "retry"
	case diagnosis.Paused, diagnosis.KeyPaused, diagnosis.Throttled, diagnosis.RateLimited, diagnosis.ConcurrencyLimited:
		return "paused"
	}
	return "late"
}

// readStates loads the groups' states for diagnosis. Requests with the same key share the result. Read errors are not
// returned, because each state's report says what is missing.
func (v *view) readStates(ctx context.Context, key string, groups ...rheo.GroupInfo) ([]diagnosis.State, error) {
	return share(ctx, v.Dashboard, "states "+key, func(ctx context.Context, _ []diagnosis.State) ([]diagnosis.State, error) {
		return v.loadStates(ctx, v.countedAt(), groups), nil
	})
}

func (v *view) loadStates(ctx context.Context, countedAt time.Time, groups []rheo.GroupInfo) []diagnosis.State {
	const limitGroups = 4 * maxProblems // more than maxProblems, because most limits cause no problem
	ctx, cancel := context.WithTimeout(ctx, detailsTimeout)
	defer cancel()
	reader := diagnosis.Reader{Client: v.client, At: countedAt, History: &v.history.lastMinute, LimitGroups: limitGroups}
	reader.Keys = fewLimits + 1 // to find out whether there are more
	states, _ := reader.Read(ctx, groups...)
	for i := range states {
		s := &states[i]
		s.Group.Holds = v.listHolds(&s.Group)
		s.FormatTime = formatTime
	}
	return states
}

func listProblems(s *diagnosis.State, report *diagnosis.Report) (problems []problem) {
	for _, f := range report.Current() {
		problems = append(problems, problem{groupID: groupID{s.Group.Stream, s.Group.Name}, Finding: f, state: s})
	}
	i := slices.IndexFunc(problems, func(p problem) bool { return p.Cause != diagnosis.DeadLetters })
	if i >= 0 && report.Outlook != nil {
		problems[i].Outlook = report.Outlook.Text
	}
	return problems
}

func (v *view) illustrate(problems []problem) {
	for i := range problems {
		p := &problems[i]
		if p.Queue != nil {
			continue
		}
		p.Line = v.formatAdvised(p.Command)
		switch p.Cause {
		case diagnosis.Paused:
			p.Resume = v.offerPause(&p.state.Group)
		case diagnosis.Retrying, diagnosis.KeyBlocked:
			p.Strip = v.drawFailingPartition(p.state)
		case diagnosis.DeadLetters:
			p.Bars = drawDeadLetters(p.state.DeadLetters)
		}
	}
}

func (v *view) formatAdvised(c *diagnosis.Command) string {
	switch {
	case c == nil:
		return ""
	case c.Flag != "":
		return v.Command(c.Name, c.Args, c.Flag, c.Value)
	}
	return v.Command(c.Name, c.Args)
}

// drawFailingPartition draws the first partition with a retry. It returns nil if there is no such partition, or if the
// list of pending events is incomplete.
func (d *Dashboard) drawFailingPartition(s *diagnosis.State) *strip {
	first := slices.IndexFunc(s.Pending, func(e rheo.PendingEvent) bool { return isRetry(&e) })
	if first < 0 {
		return nil
	}
	partition := s.Pending[first].Partition
	if s.MorePending {
		return nil // the diagram would show the unlisted events as done
	}
	one := s.Group
	if partition >= len(one.Partitions) {
		return nil // the stream was recreated between the two reads
	}
	one.Partitions = one.Partitions[partition : partition+1]
	pending := make([]pendingEvent, len(s.Pending))
	for i := range pending {
		pending[i] = pendingEvent{PendingEvent: s.Pending[i], Seen: s.Now}
	}
	markHeldUp(pending, &one.Config)
	return &d.drawPartitions(&one, pending, true)[0]
}

func drawDeadLetters(letters []rheo.DeadLetter) *bars {
	if len(letters) == 0 {
		return nil
	}
	failures := make([]failure, len(letters))
	for i := range letters {
		failures[i].At = letters[i].FailedAt
	}
	return countFailures(failures)
}
