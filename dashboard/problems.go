package dashboard

import (
	"context"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/diagnosis"
)

// People should not have to read numbers to find out that something is wrong. Package diagnosis turns the state of a
// group into findings. This file adds what a page shows beside each: a sign, a picture, and a button or a command.

// problem is a finding about a group.
type problem struct {
	groupID
	diagnosis.Finding
	Outlook string // of the backlog; only the first problem of a group has it
	Line    string // the command, for a shell
	Strip   *strip // the partition that waits
	Bars    *bars  // when events became dead letters
	Resume  offer  // if the group is paused

	state *diagnosis.State
}

// Sign names the picture before the problem.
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

// readStates returns what the diagnosis needs to know about the groups. Pages with the same key share the result.
// A state whose details could not be read says so in its report.
func (v *view) readStates(ctx context.Context, key string, groups ...rheo.GroupInfo) ([]diagnosis.State, error) {
	const limitGroups = 4 * maxProblems // most groups with limits have no problem
	return share(ctx, v.Dashboard, "states "+key, func(ctx context.Context, _ []diagnosis.State) ([]diagnosis.State, error) {
		ctx, cancel := context.WithTimeout(ctx, detailsTimeout)
		defer cancel()
		reader := diagnosis.Reader{Client: v.client, At: v.countedAt(), History: &v.history.lastMinute, LimitGroups: limitGroups}
		states, _ := reader.Read(ctx, groups...)
		for i := range states {
			s := &states[i]
			s.Group.Holds = v.listHolds(&s.Group)
			s.FormatTime = formatTime
		}
		return states, nil
	})
}

// listProblems returns the current findings of a group, the worst first.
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

// illustrate adds the command, the button and the picture to problems that a page shows.
func (v *view) illustrate(problems []problem) {
	for i := range problems {
		p := &problems[i]
		if c := p.Command; c != nil && c.Flag != "" {
			p.Line = v.Command(c.Name, c.Args, c.Flag, c.Value)
		} else if c != nil {
			p.Line = v.Command(c.Name, c.Args)
		}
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

// drawFailingPartition returns the picture of the first partition with a retry, or nil if the state has none.
func (d *Dashboard) drawFailingPartition(s *diagnosis.State) *strip {
	first := slices.IndexFunc(s.Pending, func(e rheo.PendingEvent) bool { return isRetry(&e) })
	if first < 0 {
		return nil
	}
	partition := s.Pending[first].Partition
	one := s.Group
	one.Partitions = one.Partitions[partition : partition+1]
	if s.MorePending {
		return nil // the picture would show the others as done
	}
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
