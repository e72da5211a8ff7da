package chaostest_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store"
)

// In this campaign, processes schedule events, and replace or cancel them just when they are due, while they append what is due and are
// killed. It runs twice. One stream keeps no handled event, so its IDs do not hide a second append. The other keeps all, so that it is safe
// to schedule an ID again.

func TestChaosSchedule(t *testing.T) {
	t.Parallel()
	tier.Ordinary(t)
	tier.NoRerun(t)
	runOnStores(t, tier.Size([]string{fileStore}, durableStores), playSchedule)
}

func playSchedule(t *testing.T, name string) {
	t.Helper()
	events := *eventsFlag / 5 // each has commits of its own
	for _, keepsIDs := range []bool{false, true} {
		if err := runScheduleCampaign(t, name, events, keepsIDs, 10*time.Minute+time.Duration(events)*20*time.Millisecond); err != nil {
			t.Errorf("the stream keeps its IDs: %t: %v", keepsIDs, err)
		}
	}
}

// scheduleNote is a line of a journal. A process that is killed during a call has only noted its beginning.
type scheduleNote struct {
	What  string
	ID    string
	At    time.Time // scheduling: when it is due; replaced: when the call had returned; appended: its timestamp, or when it was handled
	Place string    // appended: its partition and sequence
}

// What a note says.
const (
	noteScheduling = "scheduling"
	noteScheduled  = "scheduled"
	noteChanging   = "changing" // a cancel or a replacement begins
	noteReplaced   = "replaced"
	noteCancelled  = "cancelled"
	noteTooLate    = "too late" // Cancel has returned false
	noteAppended   = "appended"
)

func noteOfEvent(e *rheo.Event) scheduleNote {
	at := time.Now()
	if e.Timestamp.Before(at) {
		at = e.Timestamp
	}
	return scheduleNote{noteAppended, e.ID, at, fmt.Sprint(e.Partition, "/", e.Sequence)}
}

func (j *journal) note(n scheduleNote) error { return json.NewEncoder(j.file).Encode(n) }

// briefLeases lets other processes handle the events of a killed one soon.
type briefLeases struct {
	rheo.Store
	rheo.Scheduler
}

func (s briefLeases) Capabilities() store.Capabilities {
	c := s.Store.Capabilities()
	c.Timing.LeaseDuration, c.Timing.PollInterval = time.Second, 50*time.Millisecond
	return c
}

// runScheduling is a process of the campaign. It runs until it is killed.
func (a *assignment) runScheduling(ctx context.Context, s rheo.Store, j *journal) error {
	stream := rheo.New(briefLeases{s, s.(rheo.Scheduler)}, nil).Stream(streamName)
	if _, err := stream.Trim(ctx); err != nil {
		return err
	}
	const actors = 16
	ended := make(chan error, actors+1)
	for actor := range actors {
		go func() {
			var err error
			for n := 0; err == nil || errors.Is(err, rheo.ErrUnavailable) || errors.Is(err, rheo.ErrAmbiguous); n++ {
				if actor == 0 { // more often than a consumer does, so that more changes meet a move
					<-time.After(10 * time.Millisecond)
					_, err = stream.AppendDue(ctx)
					continue
				}
				err = a.scheduleAndChange(ctx, stream, j, fmt.Sprint(a.Process, "-", a.Lives, "-", actor, "-", n))
			}
			ended <- err
		}()
	}
	go func() {
		ended <- rheo.NewConsumer(stream.Group(groups[0]), func(_ context.Context, d *rheo.Delivery) error {
			return j.note(noteOfEvent(&d.Event))
		}, nil).Run(ctx)
	}()
	return <-ended
}

// scheduleAndChange schedules an event. Then it leaves it alone, schedules it again, replaces it or cancels it.
func (a *assignment) scheduleAndChange(ctx context.Context, stream *rheo.Stream, j *journal, id string) error {
	e := rheo.ScheduledEvent{At: time.Now().Add(rand.N(100 * time.Millisecond)), Name: id, Event: rheo.Event{ID: id, Key: fmt.Sprint(rand.N(10))}}
	schedule := func() error {
		err := j.note(scheduleNote{What: noteScheduling, ID: e.ID, At: e.At})
		if err == nil {
			_, err = stream.Schedule(ctx, e)
		}
		if err != nil {
			return err
		}
		return j.note(scheduleNote{What: noteScheduled, ID: e.ID})
	}
	action := rand.N(4)
	if err := schedule(); err != nil || action == 0 {
		return err
	}
	<-time.After(rand.N(200 * time.Millisecond))
	if err := j.note(scheduleNote{What: noteChanging, ID: id}); err != nil {
		return err
	}
	switch {
	case action == 1:
		e.ID, e.At = id+"-again", time.Now().Add(rand.N(100*time.Millisecond))
		if err := schedule(); err != nil {
			return err
		}
		return j.note(scheduleNote{What: noteReplaced, ID: id, At: time.Now()})
	case action == 2 && a.KeepsIDs:
		if err := schedule(); err != nil {
			return err
		}
	}
	cancelled, err := stream.Cancel(ctx, e.Key, id)
	if err != nil {
		return err
	}
	return j.note(scheduleNote{What: map[bool]string{true: noteCancelled, false: noteTooLate}[cancelled], ID: id})
}

// runScheduleCampaign kills processes until they have scheduled so many events. It returns what is wrong in the end.
func runScheduleCampaign(t *testing.T, kind string, events int, keepsIDs bool, limit time.Duration) error {
	t.Helper()
	at := newSite(t, kind)
	a := assignment{
		Store: at.kind, Place: at.place, Dir: t.TempDir(), Processes: mostProcesses, Schedules: true, KeepsIDs: keepsIDs, Deadline: time.Now().Add(limit),
	}
	if kind == fileStore {
		a.Processes = 1
	}
	ctx, cancel := context.WithDeadline(t.Context(), a.Deadline)
	defer cancel()
	c := &campaign{assignment: a, plan: newPlan(1, events)}
	if err := c.createGroups(ctx); err != nil {
		return err
	}
	err := a.withStream(ctx, func(client *rheo.Client, stream *rheo.Stream) error {
		config := &rheo.StreamConfig{MaxEvents: 1}
		if keepsIDs {
			config.MaxEvents = -1
		}
		_, err := client.EnsureStream(ctx, streamName, config)
		return errors.Join(err, stream.Group(groups[1]).Delete(ctx))
	})
	failures, kills := make([]error, a.Processes), make([]int, a.Processes)
	var running sync.WaitGroup
	for number := 0; number < a.Processes && err == nil; number++ {
		running.Go(func() { kills[number], failures[number] = a.killRepeatedly(ctx, number, events/a.Processes) })
	}
	running.Wait()
	if err := errors.Join(errors.Join(failures...), err); err != nil {
		return fmt.Errorf("%w\n%s", err, c.readLogs())
	}
	notes, err := a.collectNotes(ctx)
	counts := make(map[string]int)
	for _, n := range notes {
		counts[n.What]++
	}
	t.Logf("kills: %v, notes: %v", kills, counts)
	return errors.Join(err, judgeSchedule(notes))
}

func (a *assignment) withStream(ctx context.Context, use func(*rheo.Client, *rheo.Stream) error) error {
	s, closeStore, err := openStore(ctx, a.Store, a.Place)
	if err != nil {
		return err
	}
	client := rheo.New(s, nil)
	return errors.Join(use(client, client.Stream(streamName)), closeStore())
}

// killRepeatedly kills each process when it has scheduled up to 200 events. It freezes some of them first, while the others go on.
func (a assignment) killRepeatedly(ctx context.Context, number, events int) (kills int, err error) {
	log, err := os.Create(filepath.Join(a.Dir, fmt.Sprintf("%d.log", number)))
	if err != nil {
		return 0, err
	}
	defer log.Close()
	for a.Process = number; events > 0; a.Lives++ {
		cmd, err := a.start(ctx, log)
		if err != nil {
			return a.Lives, err
		}
		ended, wanted := make(chan error, 1), 20+rand.N(180)
		go func() { ended <- cmd.Wait() }()
		for scheduled := 0; scheduled < wanted; {
			select {
			case err := <-ended:
				return a.Lives, fmt.Errorf("process %d has ended by itself: %w", number, err)
			case <-time.After(rand.N(20 * time.Millisecond)):
			}
			text, _ := os.ReadFile(journalFile(a.Dir, number, a.Lives)) // it may not exist yet
			scheduled = bytes.Count(text, []byte(`"`+noteScheduled+`"`))
		}
		if a.Processes > 1 && rand.N(4) == 0 {
			_ = cmd.Process.Signal(syscall.SIGSTOP)
			<-time.After(rand.N(300 * time.Millisecond))
		}
		_ = cmd.Process.Kill()
		<-ended
		events -= wanted
	}
	return a.Lives, nil
}

// collectNotes appends what still waits, and returns the notes of all journals and of the events that the log still has.
func (a *assignment) collectNotes(ctx context.Context) (notes []scheduleNote, err error) {
	for _, path := range findJournals(a.Dir) {
		text, err := os.ReadFile(path)
		if err != nil {
			return nil, err
		}
		for line := range bytes.Lines(text) {
			var n scheduleNote
			if json.Unmarshal(line, &n) == nil { // the last line may be cut
				notes = append(notes, n)
			}
		}
	}
	err = a.withStream(ctx, func(_ *rheo.Client, stream *rheo.Stream) (err error) {
		for info := (rheo.ScheduleInfo{Waiting: 1}); err == nil && info.Waiting > 0; {
			<-time.After(time.Until(info.Next))
			if _, err = stream.AppendDue(ctx); err == nil {
				info, err = stream.ScheduleInfo(ctx)
			}
		}
		logged, errQuery := rheo.Collect(stream.Query(ctx, rheo.Filter{}, nil))
		for i := range logged {
			notes = append(notes, noteOfEvent(&logged[i]))
		}
		for letter, errLetter := range stream.Group(groups[0]).DeadLetters(ctx, rheo.Filter{}) { // after many kills
			notes, err = append(notes, noteOfEvent(&letter.Event)), errors.Join(err, errLetter)
		}
		pending, errPending := rheo.Collect(stream.Group(groups[0]).Pending(ctx))
		for i := range pending { // retention may have trimmed past them, and Query does not return retained copies
			notes = append(notes, noteOfEvent(&pending[i].Event))
		}
		return errors.Join(err, errQuery, errPending)
	})
	return notes, err
}

// judgeSchedule returns the promises that were broken.
func judgeSchedule(notes []scheduleNote) error {
	var problems []error
	byID := make(map[string]map[string]scheduleNote)
	for _, n := range notes {
		if byID[n.ID] == nil {
			byID[n.ID] = make(map[string]scheduleNote)
		}
		before, has := byID[n.ID][n.What]
		if has && before.Place != n.Place {
			problems = append(problems, fmt.Errorf("%s was appended twice: at %s and %s", n.ID, before.Place, n.Place))
		}
		if !has || n.At.Before(before.At) {
			byID[n.ID][n.What] = n
		}
	}
	for id, said := range byID {
		has := func(what string) bool { return said[what].What != "" }
		due, problem := said[noteScheduling].At, ""
		switch {
		case !has(noteAppended) && (has(noteTooLate) || has(noteScheduled) && !has(noteChanging)):
			problem = "was lost"
		case !has(noteAppended):
		case said[noteAppended].At.Before(due):
			problem = fmt.Sprintf("was early by %v", due.Sub(said[noteAppended].At))
		case has(noteCancelled):
			problem = "was cancelled and appended"
		case has(noteReplaced) && said[noteReplaced].At.Before(due):
			problem = "was replaced in time, and appended"
		}
		if problem != "" {
			problems = append(problems, fmt.Errorf("%s %s: %v", id, problem, said))
		}
	}
	return errors.Join(problems[:min(len(problems), 20)]...)
}

func TestJudgeSchedule(t *testing.T) {
	t.Parallel()
	due := time.Unix(100, 0)
	scheduling, appended := scheduleNote{What: noteScheduling, At: due}, scheduleNote{What: noteAppended, At: due, Place: "0/1"}
	for want, notes := range map[string][]scheduleNote{
		"twice":                  {scheduling, appended, {What: noteAppended, At: due, Place: "0/2"}},
		"lost":                   {scheduling, {What: noteScheduled}},
		"was lost":               {scheduling, {What: noteChanging}, {What: noteTooLate}},
		"early":                  {scheduling, {What: noteAppended, At: due.Add(-time.Microsecond)}},
		"cancelled and appended": {scheduling, appended, {What: noteCancelled}},
		"replaced in time":       {scheduling, appended, {What: noteReplaced, At: due.Add(-time.Millisecond)}},
		"<nil>":                  {scheduling, appended, appended, {What: noteReplaced, At: due.Add(time.Millisecond)}},
	} {
		if got := fmt.Sprint(judgeSchedule(notes)); !strings.Contains(got, want) {
			t.Errorf("got %s, want %q", got, want)
		}
	}
}
