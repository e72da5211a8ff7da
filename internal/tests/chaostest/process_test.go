package chaostest_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/rheo-go/rheo"
)

// processVariable has the assignment of a process that a campaign has started. Such a process is the binary of the test.
const processVariable = "RHEO_CHAOS_PROCESS"

// assignment says what a process has to do.
type assignment struct {
	Delay             time.Duration // of the network, each way
	Store, Place      string        // see openStore
	Dir               string        // has the journals
	Seed              uint64
	Events, Processes int    // of the campaign
	Process, Lives    int    // see createJournal
	Bug               string // of the store; see bugs
	IsSteady          bool   // the process runs only handleSteadily
	Schedules         bool   // the process runs only runScheduling
	KeepsIDs          bool   // in that campaign, the stream has no limit
	HasEffects        bool   // the process runs only runWithEffects
	HasFeatures       bool   // the process runs only runWithFeatures
	TestsFencing      bool   // the process runs only runFencing
	RatedGroup        string // if it is set, the process runs only runLoggingCalls
	Deadline          time.Time
}

// The exit codes of processes.
const (
	exitStopped  = 0 // by SIGTERM
	exitFailed   = 1
	exitPoison   = 7
	exitFinished = 8 // all events are finished
)

// process has what the handlers need.
type process struct {
	assignment
	plan    *plan
	journal *journal
	stream  *rheo.Stream
}

func (a *assignment) address() address {
	return address{kind: a.Store, place: a.Place, usesPq: a.Process%2 == 1, inbox: filepath.Join(a.Dir, "effects.db")}
}

// start starts a process, which ends with ctx.
func (a *assignment) start(ctx context.Context, log *os.File) (*exec.Cmd, error) {
	text, err := json.Marshal(a)
	if err != nil {
		return nil, err
	}
	cmd := exec.CommandContext(ctx, os.Args[0])
	cmd.Env = append(os.Environ(), processVariable+"="+string(text))
	cmd.Stderr = log
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	return cmd, nil
}

// runAssignment returns the exit code.
func runAssignment(text string) int {
	var a assignment
	if err := json.Unmarshal([]byte(text), &a); err != nil {
		return fail(err)
	}
	ctx, cancel := context.WithDeadline(context.Background(), a.Deadline)
	defer cancel()
	ctx, stop := signal.NotifyContext(ctx, syscall.SIGTERM, os.Interrupt)
	defer stop()
	isFinished, err := a.run(ctx)
	switch {
	case err != nil && ctx.Err() == nil:
		return fail(err)
	case isFinished:
		return exitFinished
	}
	return exitStopped
}

func fail(err error) int {
	fmt.Fprintln(os.Stderr, err)
	return exitFailed
}

// run handles events until ctx ends or all are finished.
func (a *assignment) run(ctx context.Context) (isFinished bool, err error) {
	db, err := connect(ctx, a.address())
	if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, db.close()) }()
	s := db.store
	j, err := createJournal(a.Dir, a.Process, a.Lives)
	if err != nil {
		return false, err
	}
	if a.Schedules {
		return false, a.runScheduling(ctx, s, j)
	}
	if a.RatedGroup != "" {
		return false, runLoggingCalls(ctx, s, a.RatedGroup)
	}
	if a.HasFeatures {
		return a.runWithFeatures(ctx, s, j)
	}
	if a.HasEffects {
		return a.runWithEffects(ctx, db)
	}
	if a.TestsFencing {
		return a.runFencing(ctx, s, j)
	}
	p := &process{assignment: *a, plan: a.makePlan(), journal: j}
	if a.Bug != "" {
		s = &buggyStore{Store: s, bug: bugs[a.Bug]}
	}
	client := rheo.New(&journaledStore{Store: s, journal: j, lease: p.plan.limits.lease}, &rheo.Options{
		Logger: slog.New(slog.NewTextHandler(os.Stderr, nil)), ProcessName: fmt.Sprintf("%d-%d", a.Process, a.Lives),
	})
	p.stream = client.Stream(streamName)
	if a.IsSteady {
		return false, rheo.NewConsumer(p.stream.Group(groups[0]), p.handleSteadily, nil).Run(ctx)
	}
	return p.work(ctx)
}

// work runs a consumer for each group. The first process also appends the events.
func (p *process) work(ctx context.Context) (isFinished bool, err error) {
	ctx, stop := context.WithCancel(ctx)
	ended := make(chan error, 1+len(p.plan.groups))
	start := func(task func(context.Context) error) {
		go func() {
			err := task(ctx)
			if err != nil {
				stop()
			}
			ended <- err
		}()
	}
	for _, name := range p.plan.groups {
		start(rheo.NewConsumer(p.stream.Group(name), p.handle, &rheo.ConsumerOptions{
			HandlerTimeout: p.plan.limits.handlerTimeout, StopTimeout: time.Second,
		}).Run)
	}
	start(p.appendEvents)
	isFinished = p.waitForEnd(ctx)
	stop()
	for range cap(ended) {
		err = errors.Join(err, <-ended)
	}
	return isFinished, err
}

// waitForEnd returns true when the groups have finished all events.
func (p *process) waitForEnd(ctx context.Context) bool {
	// A look at a large campaign costs more, and the looks of many processes must leave the machine time for their work.
	interval := max(100*time.Millisecond, time.Duration(p.Events)*2*time.Microsecond, time.Duration(p.Processes-mostProcesses)*200*time.Millisecond)
	for {
		select {
		case <-ctx.Done():
			return false
		case <-time.After(interval):
		}
		stream, err := p.stream.Info(ctx)
		infos, err2 := p.stream.Groups(ctx)
		isBehind := func(g rheo.GroupInfo) bool { return g.Unfinished > 0 }
		if err == nil && err2 == nil && stream.Events == int64(p.Events) && !slices.ContainsFunc(infos, isBehind) {
			return true
		}
	}
}

// appendEvents appends all events, also if the store does not answer in time.
func (p *process) appendEvents(ctx context.Context) error {
	for p.Process == 0 && ctx.Err() == nil {
		if err := p.appendMissing(ctx); !errors.Is(err, rheo.ErrAmbiguous) && !errors.Is(err, rheo.ErrUnavailable) {
			return err
		}
	}
	return nil
}

// appendMissing goes on where an earlier process was killed. It appends the last batch again, because that may not be complete.
func (p *process) appendMissing(ctx context.Context) error {
	const size = 500
	info, err := p.stream.Info(ctx)
	for first := int(info.Events) / size * size; err == nil && first < p.Events; first += size {
		batch := make([]rheo.Event, 0, size)
		for n := first; n < min(first+size, p.Events); n++ {
			batch = append(batch, rheo.Event{ID: strconv.Itoa(n), Key: p.plan.keyOf(n), Type: p.plan.typeOf(n), Payload: []byte(`{"total":12.50}`)})
		}
		_, err = p.stream.Append(ctx, batch...)
	}
	return err
}

func (p *process) handle(ctx context.Context, d *rheo.Delivery) error {
	for p.plan.meet && ctx.Err() == nil && countWorking(p.Dir) < p.Processes {
		<-time.After(10 * time.Millisecond)
	}
	handle := p.bill
	if d.Group == search {
		handle = p.index
	}
	if err := handle(ctx, d); err != nil {
		return err
	}
	return p.journal.write(newEntry(succeeded, d.Group, &d.Lease))
}

// bill does what the type of the event says.
func (p *process) bill(ctx context.Context, d *rheo.Delivery) error {
	switch d.Type {
	case fails:
		return errors.New(fails)
	case panics:
		panic(panics)
	case rejects:
		return rheo.Reject(errors.New(rejects))
	case hangs:
		<-ctx.Done()
		return errors.New(hangs)
	case deaf:
		if d.Attempt == 1 {
			select {}
		}
		return errors.New(deaf)
	case exits:
		if err := p.journal.write(newEntry(exiting, d.Group, &d.Lease)); err != nil {
			return err
		}
		os.Exit(exitPoison)
	}
	<-time.After(rand.N(2 * time.Millisecond))
	if exists(outageFile(p.Dir)) {
		return errors.New("the card service is down")
	}
	return nil
}

func exists(file string) bool {
	_, err := os.Stat(file)
	return err == nil
}

// outageFile exists while the service is down that billing needs.
func outageFile(dir string) string { return filepath.Join(dir, "outage") }
