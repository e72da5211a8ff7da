package chaostest_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// A consumer drops a lease that it knows is lost, so the other campaigns rarely ask a store to settle a stale one. In this
// campaign, processes call the store directly and often overrun their short leases, while they are killed and frozen in the
// middle of their calls. The store must refuse stale leases, and keep every append and settlement that it has confirmed.

const fencingLease = 200 * time.Millisecond

func playFencing(t *testing.T, name string) {
	t.Helper()
	c := newCampaign(t, newSite(t, name), scale(500, max(*eventsFlag/10, 2000)), 10*time.Minute)
	c.TestsFencing = true
	c.withClient(t, func(client *rheo.Client) {
		stream, err := client.EnsureStream(t.Context(), streamName, &rheo.StreamConfig{Partitions: 3})
		noError(t, err)
		noError(t, errorOf(stream.EnsureGroup(t.Context(), billing, &rheo.GroupConfig{MaxAttempts: -1})))
	})
	steps := c.spreadSteps(scale(15, 45), 2*fencingLease, killStep, pauseStep, killStep)
	noError(t, c.runProcesses(t.Context(), steps, func() int { return countHandled(c.Dir) * len(groups) * 4 / 5 })) // five entries per event
	c.withClient(t, func(client *rheo.Client) {
		if err := c.judgeFencing(t.Context(), client.Stream(streamName)); err != nil {
			t.Error(shorten(err))
		}
	})
}

// runFencing is a process of the campaign. It runs until ctx is cancelled or all events are finished.
func (a *assignment) runFencing(ctx context.Context, s rheo.Store, j *journal) (isFinished bool, err error) {
	p := &process{assignment: *a, journal: j, stream: rheo.New(s, nil).Stream(streamName)}
	next := p.Process // the processes take turns with the events
	for lives := range p.Lives {
		entries, _ := readJournal(journalFile(p.Dir, p.Process, lives)) // an earlier process may have been killed before it had one
		for _, e := range entries {
			next += count(e.What == appended) * p.Processes
		}
	}
	ctx, stop := context.WithCancel(ctx)
	var worker sync.WaitGroup
	worker.Go(func() {
		defer stop()
		request := store.FetchRequest{Stream: streamName, Group: billing, Max: 10, LeaseDuration: fencingLease + 20*p.Delay}
		for ctx.Err() == nil && (err == nil || errors.Is(err, rheo.ErrUnavailable) || errors.Is(err, rheo.ErrAmbiguous)) {
			next, err = p.appendSome(ctx, next)
			if err == nil {
				err = p.settleSome(ctx, &journaledStore{Store: s, journal: j}, &request)
			}
		}
	})
	isFinished = p.waitForEnd(ctx)
	stop()
	worker.Wait()
	if isFinished {
		return true, nil
	}
	return false, err
}

// appendSome appends a few events starting at first, and returns the number of the next unconfirmed one.
func (p *process) appendSome(ctx context.Context, first int) (next int, err error) {
	var events []rheo.Event
	for next = first; next < p.Events && len(events) <= first%7; next += p.Processes {
		events = append(events, rheo.Event{ID: strconv.Itoa(next)})
	}
	stored, err := p.stream.Append(ctx, events...)
	if err != nil {
		return first, err
	}
	entries := make([]entry, len(stored))
	for i, e := range stored {
		entries[i] = entry{What: appended, Partition: uint8(e.Partition), Sequence: uint32(e.Sequence), Attempt: uint32(first + i*p.Processes)}
	}
	return next, p.journal.write(entries...)
}

func (p *process) settleSome(ctx context.Context, s rheo.Store, request *store.FetchRequest) error {
	deliveries, report, err := s.Fetch(ctx, *request)
	request.Alone = report.SuspectDue || request.Alone && len(deliveries) > 0
	if err != nil || len(deliveries) == 0 {
		pause(ctx, 10*time.Millisecond)
		return err
	}
	if p.Processes > 1 && rand.N(20) == 0 {
		pause(ctx, 2*request.LeaseDuration)
	}
	r := store.SettleRequest{Stream: streamName, Group: billing}
	var entries []entry
	for _, d := range deliveries {
		settlement := store.Settlement{Lease: d.Lease, Outcome: store.Acknowledge}
		switch rand.N(20) {
		case 0:
			settlement.Outcome = store.Reject
		case 1, 2, 3:
			settlement.Outcome = store.Retry
			settlement.Delay = 5 * time.Millisecond
		default:
			entries = append(entries, newEntry(succeeded, billing, &d.Lease))
		}
		r.Settlements = append(r.Settlements, settlement)
	}
	if err := p.journal.write(entries...); err != nil {
		return err
	}
	results, err := s.Settle(ctx, r)
	isStale := func(err error) bool { return errors.Is(err, rheo.ErrStaleLease) }
	return errors.Join(append(slices.DeleteFunc(results, isStale), err)...)
}

func (c *campaign) judgeFencing(ctx context.Context, stream *rheo.Stream) error {
	histories, historyErr := c.readHistories(findJournals(c.Dir))
	events, logErr := c.checkLog(ctx, stream)
	faults := []error{historyErr, logErr}
	isDead := make(map[string]bool)
	for letter, err := range stream.Group(billing).DeadLetters(ctx, rheo.Filter{}) {
		faults = append(faults, err)
		isDead[letter.ID] = true
	}
	for _, e := range events {
		at := place{partition: uint8(e.Partition), sequence: uint32(e.Sequence)}
		if confirmed, ok := c.confirmed[e.ID]; ok && confirmed != at {
			faults = append(faults, fmt.Errorf("event %s was confirmed at %v, but is at %v", e.ID, confirmed, at))
		}
		if err := c.checkHistory(histories[at], isDead[e.ID]); err != nil {
			faults = append(faults, fmt.Errorf("event %s: %w %v", e.ID, err, histories[at]))
		}
	}
	return errors.Join(faults...)
}
