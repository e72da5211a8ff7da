package dashboard

import (
	"context"
	"fmt"
	"time"

	"github.com/rheo-go/rheo"
)

// People should not have to read numbers to find out that something is wrong. This file turns the state of a group into
// sentences: events keep failing, there are new dead letters, nobody runs the group, it is late, or it is paused. The
// constants say from when on each counts as a problem.

// problem is something about a group that needs attention.
type problem struct {
	groupID
	// Kind is "retry", "dead", "idle", "late" or "paused". It decides on the order and the sign.
	Kind string
	// Says follows the name of the group.
	Says string
	// Error is the error of the handler. Intro comes before it, and More after it.
	Intro, Error string
	More         string
	Strip        *strip // the partition that waits
	Bars         *bars  // when events became dead letters
	Resume       offer  // if the group is paused
}

const (
	// normalAge is how old an unfinished event may be before anybody needs to look.
	normalAge = time.Minute
	// lateAge is the same while consumers are working through a backlog.
	lateAge = 5 * time.Minute
	// unreadAfter is how long a group may go without a sign of a consumer. Running consumers tell the store of themselves more often.
	unreadAfter = 10 * time.Minute
	// recently is how long a dead letter is news.
	recently = 24 * time.Hour
	// exactLetters is the number of dead letters up to which LastFailedAt of a group considers them all.
	exactLetters = 20
)

// lookups counts for how many groups a page has read details from the store. The overview explains only its first problems. So it reads no
// more than these, even if thousands of groups are in trouble.
type lookups struct {
	retries     int
	limits      int
	deadLetters int // of groups that have recent ones
	oldLetters  int // of groups whose last ones are old
}

// findProblems returns what is wrong with a group, the most urgent problem first.
func (d *Dashboard) findProblems(ctx context.Context, g *rheo.GroupInfo, done *lookups) ([]problem, error) {
	var problems []problem
	add := func(p *problem, err error) error {
		if p != nil {
			p.groupID = groupID{g.Stream, g.Name}
			problems = append(problems, *p)
		}
		return err
	}
	age := ageOf(g.OldestUnfinished)
	holds := d.mergeHolds(g)
	if g.Paused != "" {
		_ = add(describePause(g), nil)
	} else if len(holds.List) > 0 {
		_ = add(describeHolds(holds), nil)
	} else if g.Idle >= unreadAfter && g.InFlight == 0 {
		_ = add(describeIdle(g, "has had no consumer for "+formatDuration(g.Idle)), nil)
	} else if g.Retrying > 0 && age > normalAge {
		if err := add(d.findRetries(ctx, g, done)); err != nil {
			return nil, err
		}
	}
	if err := add(d.findLimits(ctx, g, done)); err != nil {
		return nil, err
	}
	isAgeExplained := len(problems) > 0
	if g.DeadLetters > 0 {
		if err := add(d.findDeadLetters(ctx, g, done)); err != nil {
			return nil, err
		}
	}
	if countWaiting(g) == 0 || isAgeExplained {
		return problems, nil
	}
	waiting := countVerb(countWaiting(g), "event", "waits", "wait")
	points := d.history.pointsOf(groupID{g.Stream, g.Name})
	switch {
	case g.InFlight == 0 && age > normalAge && (len(points) == 0 || points[len(points)-1].Handled == 0):
		_ = add(describeIdle(g, "has no consumer"), nil)
	case age > lateAge:
		_ = add(&problem{Kind: "late", Says: "is " + formatDuration(age) + " behind", Intro: waiting + ".", More: describeSpeed(points)}, nil)
	}
	return problems, nil
}

// describeIdle returns the problem of a group that nobody runs.
func describeIdle(g *rheo.GroupInfo, says string) *problem {
	p := &problem{
		Kind: "idle", Says: says, Intro: "No event waits.",
		More: "Check that its processes run, and that they can reach the store. If nobody needs the group, delete it.",
	}
	if g.Unfinished > 0 {
		p.Intro = countVerb(g.Unfinished, "event", "waits", "wait") + ", the oldest for " + formatDuration(ageOf(g.OldestUnfinished)) + "."
	}
	return p
}

// describeSpeed says whether the group will catch up.
func describeSpeed(points []point) string {
	if len(points) == 0 {
		return ""
	}
	now := points[len(points)-1]
	text := fmt.Sprintf("It handles %s, and %s arrive.", formatRate(now.Handled), formatRate(now.Appended))
	if gain := now.Handled - now.Appended; gain > 0 {
		return text + " So it will catch up in " + formatDuration(time.Duration(now.Unfinished/gain*float64(time.Second))) + "."
	}
	return text + " Start more processes, raise Concurrency, or make the handler faster."
}

// findRetries describes the events that fail again and again.
func (d *Dashboard) findRetries(ctx context.Context, g *rheo.GroupInfo, done *lookups) (*problem, error) {
	failed := g.Retrying - g.Behind - g.PutOff
	if done.retries >= maxProblems && failed > 0 {
		return &problem{Kind: "retry", Says: "keeps failing at " + countOf(failed, "event")}, nil
	}
	if done.retries >= maxProblems {
		return nil, nil
	}
	done.retries++
	id := groupID{g.Stream, g.Name}
	pending, err := d.pendingEvents(ctx, g)
	if err != nil {
		return nil, err
	}
	retries := retriesOf(id, pending)
	failing := countOf(len(retries), "event")
	if len(pending) == maxFailures {
		failing = "at least " + failing
	}
	reasons := groupReasons(retries)
	if len(reasons) == 0 {
		return nil, nil
	}
	first := &reasons[0].Failures[len(reasons[0].Failures)-1]
	p := &problem{
		Kind: "retry", Says: "keeps failing at " + failing, Intro: introduceReason(reasons), Error: reasons[0].Text,
		Strip: d.drawPartition(g, pending, first.Partition),
	}
	if len(reasons) == 1 && len(reasons[0].Failures) == 1 {
		p.Intro = fmt.Sprintf("Attempt %d failed:", first.Attempts)
		if g.Config.MaxAttempts > 0 {
			p.Intro = fmt.Sprintf("Attempt %d of %d failed:", first.Attempts, g.Config.MaxAttempts)
		}
		p.More = "The next attempt is due " + formatWait(first.At) + "."
	}
	if g.Config.Ordering == rheo.OrderingPartition {
		p.Says = "is stuck behind " + failing
		p.More += " " + countVerb(countWaiting(g), "later event", "waits", "wait") + ", because this group handles each partition in order."
	} else if heldUp := countBehindRetries(pending); heldUp > 0 {
		p.Says = "is stuck behind " + failing
		p.More = countVerb(heldUp, "later event", "with the same key waits.", "with the same key wait.") + " Other keys go on."
		if len(pending) == maxFailures {
			p.More = "At least " + p.More
		}
	} else if countWaiting(g)+g.Behind+g.PutOff == 0 {
		p.More += " All later events are handled."
	}
	return p, nil
}

func countBehindRetries(pending []pendingEvent) (n int64) {
	for i := range pending {
		if isRetry(&pending[i].PendingEvent) {
			n += pending[i].HoldsUp
		}
	}
	return n
}

// drawPartition returns the picture of one partition.
func (d *Dashboard) drawPartition(g *rheo.GroupInfo, pending []pendingEvent, partition int) *strip {
	one := *g
	one.Partitions = g.Partitions[partition : partition+1]
	return &d.drawPartitions(&one, pending)[0]
}

// introduceReason comes before the text of the first reason.
func introduceReason(reasons []*reason) string {
	if len(reasons) == 1 {
		return "The reason:"
	}
	return fmt.Sprintf("They have %d reasons. The most frequent, of %s:", len(reasons), countOf(len(reasons[0].Failures), "event"))
}

// findDeadLetters describes the events that the group has given up on recently. It returns nil if there are none.
func (d *Dashboard) findDeadLetters(ctx context.Context, g *rheo.GroupInfo, done *lookups) (*problem, error) {
	switch {
	case g.LastFailedAt.IsZero(): // the store does not say
	case time.Since(g.LastFailedAt) < recently:
		if done.deadLetters >= maxProblems {
			return &problem{Kind: "dead", Says: "has last given up on an event at " + formatTime(g.LastFailedAt)}, nil
		}
		done.deadLetters++
	case g.DeadLetters <= exactLetters || done.oldLetters >= maxProblems:
		return nil, nil
	default: // an earlier event may have failed again
		done.oldLetters++
	}
	letters, err := d.recentDeadLetters(ctx, groupID{g.Stream, g.Name})
	if err != nil || len(letters.failures) == 0 {
		return nil, err
	}
	recent := letters.failures
	first := recent[len(recent)-1].At
	reasons := groupReasons(recent)
	events := countOf(len(recent), "event")
	if letters.isCut {
		events = "at least " + events
	}
	return &problem{
		Kind: "dead", Says: fmt.Sprintf("has given up on %s since %s", events, formatTime(first)),
		Intro: introduceReason(reasons), Error: reasons[0].Text, Bars: countFailures(recent),
	}, nil
}
