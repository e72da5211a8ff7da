package chaostest_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
)

// place names an event within a group.
type place struct {
	group, partition uint8
	sequence         uint32
}

// delivery has what the journals say about one lease.
type delivery struct {
	journal             int   // of which process
	from, until         int64 // the time of the lease when it was new, in microseconds
	heldFrom, heldUntil int64 // between these times, the process has had the lease for certain
	attempt             int
	succeededAt         int64 // when the handler has returned nil, or 0
	hasExited           bool  // the handler has ended the process
	asked               [4]bool
	stored              [4]bool // the store has confirmed the outcome; see codeOf
}

// String describes a delivery in a line of its own.
func (d *delivery) String() string {
	clock := func(micros int64) string { return time.UnixMicro(micros).Format("04:05.000") }
	return fmt.Sprintf("\n\tjournal %d, attempt %d, leased at %s, held from %s to %s; of %v asked %v, stored %v",
		d.journal, d.attempt, clock(d.from), clock(d.heldFrom), clock(d.heldUntil), outcomes, d.asked, d.stored)
}

// judge compares what has happened with what should have happened.
func (c *campaign) judge(t *testing.T) (err error) {
	t.Helper()
	ctx := t.Context()
	s, closeStore, err := openStore(ctx, c.Store, c.Place)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, closeStore()) }()
	journals := findJournals(c.Dir)
	histories, err := c.readHistories(journals)
	if err != nil {
		return err
	}
	stream := rheo.New(s, nil).Stream(streamName)
	events, err := c.checkLog(ctx, stream)
	if err != nil {
		return err
	}
	var faults []error
	for _, name := range c.plan.groups {
		number := slices.Index(groups, name)
		dead, err := c.checkGroup(ctx, stream.Group(name))
		faults = append(faults, err)
		faults = append(faults, c.checkKeys(name, events, func(e *rheo.Event) []*delivery {
			return histories[place{uint8(number), uint8(e.Partition), uint32(e.Sequence)}]
		}))
		for _, e := range events {
			history := histories[place{uint8(number), uint8(e.Partition), uint32(e.Sequence)}]
			if err := c.checkHistory(history, dead[e.ID]); err != nil {
				faults = append(faults, fmt.Errorf("%s: event %s, which %s: %w %v", name, e.ID, e.Type, err, history))
			}
		}
	}
	deliveries, late := 0, 0
	for _, history := range histories {
		deliveries += len(history)
		for i, d := range history[1:] {
			late += count(history[i].succeededAt > d.heldFrom)
		}
	}
	t.Logf("%d processes, %d deliveries, %d events, %d of them poison", len(journals), deliveries, c.Events, len(c.plan.poison))
	t.Logf("%d handlers have ended after their event was delivered again", late)
	return errors.Join(faults...)
}

// shorten returns the first lines of what a campaign has found.
func shorten(err error) string {
	const most = 80
	lines := strings.Split(fmt.Sprint(err), "\n")
	if len(lines) > most {
		lines = append(lines[:most], fmt.Sprintf("and %d more lines", len(lines)-most))
	}
	return strings.Join(lines, "\n")
}

// readHistories returns the deliveries of each event, in the order of their leases.
func (c *campaign) readHistories(journals []string) (map[place][]*delivery, error) {
	histories := make(map[place][]*delivery, c.Events*len(groups))
	for number, file := range journals {
		entries, err := readJournal(file)
		if err != nil {
			return nil, err
		}
		type lease struct {
			place
			until int64
		}
		deliveries := make(map[lease]*delivery)
		for _, e := range entries {
			at := lease{place{e.Group, e.Partition, e.Sequence}, e.Until}
			switch e.What {
			case reordering:
				c.reorderingAt = min(cmp.Or(c.reorderingAt, e.At), e.At)
			case reordered:
				c.reorderedAt = min(cmp.Or(c.reorderedAt, e.At), e.At)
			case appended:
				c.confirmed[fmt.Sprint(e.Attempt)] = at.place
			case leased:
				deliveries[at] = &delivery{journal: number, from: e.From, until: e.Until, heldFrom: e.At, heldUntil: e.Until, attempt: int(e.Attempt)}
				histories[at.place] = append(histories[at.place], deliveries[at])
			default:
				deliveries[at].add(&e)
			}
		}
	}
	for _, history := range histories {
		// A fetch reads the clock before it waits for others, so from can be too early. If its process was stopped, heldFrom is too late.
		slices.SortStableFunc(history, func(a, b *delivery) int { return cmp.Compare(min(a.heldFrom, a.until), min(b.heldFrom, b.until)) })
	}
	return histories, nil
}

func (d *delivery) add(e *entry) {
	switch e.What {
	case succeeded:
		d.succeededAt = e.At
	case exiting:
		d.hasExited = true
	case settling:
		d.asked[e.Outcome] = true
		d.heldUntil = min(d.heldUntil, e.At)
	case settled:
		d.stored[e.Outcome] = true
	}
}

// checkLog returns all events. Each must be there once, although processes were killed while they appended.
func (c *campaign) checkLog(ctx context.Context, stream *rheo.Stream) ([]rheo.Event, error) {
	events, err := rheo.Collect(stream.Query(ctx, rheo.Filter{}, nil))
	if err != nil {
		return nil, err
	}
	ids := make(map[string]bool, len(events))
	for _, e := range events {
		ids[e.ID] = true
	}
	if len(events) != c.Events || len(ids) != c.Events {
		return nil, fmt.Errorf("the log has %d events with %d IDs, want %d", len(events), len(ids), c.Events)
	}
	return events, nil
}

// checkGroup compares the dead letters with the plan, and returns them by ID.
func (c *campaign) checkGroup(ctx context.Context, g *rheo.Group) (map[string]bool, error) {
	info, err := g.Info(ctx)
	if err != nil {
		return nil, err
	}
	letters, err := rheo.Collect(g.DeadLetters(ctx, rheo.Filter{}))
	if err != nil {
		return nil, err
	}
	var faults []error
	if info.Unfinished != 0 || info.Lag != 0 || info.DeadLetters != int64(len(letters)) {
		faults = append(faults, fmt.Errorf("%s: %d events are unfinished, the lag is %d, and %d dead letters are counted as %d",
			g.Name(), info.Unfinished, info.Lag, len(letters), info.DeadLetters))
	}
	dead := make(map[string]bool)
	for _, letter := range letters {
		dead[letter.ID] = true
		if err := c.checkLetter(g, &letter); err != nil {
			faults = append(faults, fmt.Errorf("%s: event %s, which %s, is a dead letter after %d attempts, because %q: %w",
				g.Name(), letter.ID, letter.Type, letter.Attempts, letter.Reason, err))
		}
	}
	if g.Name() == billing {
		for event, kind := range c.plan.poison {
			if !dead[strconv.Itoa(event)] {
				faults = append(faults, fmt.Errorf("%s: event %d, which %s, is no dead letter", g.Name(), event, kind))
			}
		}
	}
	return dead, errors.Join(faults...)
}

// checkLetter returns what is wrong with a dead letter.
func (c *campaign) checkLetter(g *rheo.Group, letter *rheo.DeadLetter) error {
	attempts := c.plan.limits.group.MaxAttempts
	switch {
	case letter.Type == healthy || g.Name() != billing:
		return errors.New("it is not poison")
	case letter.Reason == ledger.ReasonProcessEnded && letter.Type != exits && letter.Type != hangs && letter.Type != deaf:
		return errors.New("it has not ended its process")
	case letter.Reason != ledger.ReasonProcessEnded && letter.Type != rejects && letter.Attempts != attempts:
		return fmt.Errorf("it must have %d attempts", attempts)
	}
	return nil
}

// checkHistory returns what is wrong with the deliveries of an event.
func (c *campaign) checkHistory(history []*delivery, isDead bool) error {
	const mostExits = 6 // four are enough, unless a process that gets no time has lost the lease before
	var before *delivery
	successes, exitCount, asked, stored := 0, 0, 0, 0
	for _, d := range history {
		switch {
		case before != nil && before.stored[codeOf(store.Acknowledge)]:
			return errors.New("it was delivered again after it was acknowledged")
		case before != nil && before.stored[codeOf(store.Reject)]:
			return errors.New("it was delivered again after it was rejected")
		case isDead && d.stored[codeOf(store.Acknowledge)]:
			return errors.New("it was acknowledged, and is a dead letter")
		case before != nil && c.overlaps(before, d):
			return errors.New("it was delivered again before its lease was over")
		case d.attempt < 1+stored || d.attempt > 1+asked:
			return fmt.Errorf("it was delivered with attempt %d after %d to %d failures", d.attempt, stored, asked)
		case d.asked[codeOf(store.Acknowledge)] && d.succeededAt == 0:
			return errors.New("it was acknowledged, although its handler has not succeeded")
		}
		before = d
		successes += count(d.succeededAt > 0)
		exitCount += count(d.hasExited)
		asked += count(d.asked[codeOf(store.Retry)])
		stored += count(d.stored[codeOf(store.Retry)])
	}
	switch {
	case exitCount > mostExits:
		return fmt.Errorf("it has ended its process %d times", exitCount)
	case !isDead && successes == 0:
		return errors.New("no handler has succeeded")
	}
	return nil
}

// overlaps reports whether an event was delivered again although the process before had a lease on it. On the file store, the leases
// of a process end with it.
func (c *campaign) overlaps(before, d *delivery) bool {
	const rounding = int64(2 * time.Millisecond / time.Microsecond)
	hasGivenBack := slices.Contains(before.asked[:], true) && before.heldUntil <= d.heldFrom
	isOver := d.from+rounding >= before.until || c.Store == fileStore && before.journal != d.journal
	return !hasGivenBack && !isOver
}

func count(yes bool) int {
	if yes {
		return 1
	}
	return 0
}
