// Package prove checks Rheo's promises against a database that may be in production. It checks the settings, and then
// runs the conformance suite and a fault campaign in a sandbox. It writes nothing outside the sandbox, and removes the
// sandbox at the end.
package prove

import (
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/cmd/rheo/internal/database"
	"github.com/rheo-go/rheo/store/storetest"
)

// Outcome says whether a promise holds.
type Outcome string

// The outcomes.
const (
	Held    Outcome = "held"
	Warning Outcome = "warning" // it holds, with a caveat
	Broken  Outcome = "broken"
	Skipped Outcome = "skipped"
)

// Result is the outcome of one promise.
type Result struct {
	Topic   string  `json:"topic"`
	Promise string  `json:"promise"`
	Outcome Outcome `json:"outcome"`
	// Detail says what happened. Promises about settings have Findings instead.
	Detail   string            `json:"detail,omitempty"`
	Findings database.Findings `json:"findings,omitempty"`
}

// These topics don't come from the conformance suite.
const (
	settingsTopic = "settings"
	faultsTopic   = "faults"
)

// Topics returns all topics, in the order in which they are checked.
func Topics() []string {
	topics := []string{settingsTopic}
	for _, name := range listCases() {
		topic, _, _ := strings.Cut(name, "/")
		if !slices.Contains(topics, topic) {
			topics = append(topics, topic)
		}
	}
	return append(topics, faultsTopic)
}

// listCases returns the suite's cases, except those that delete rows behind the store's back and those that repeat
// other cases.
func listCases() []string {
	return slices.DeleteFunc(storetest.Cases(), func(name string) bool {
		return strings.HasPrefix(name, "missing/") || strings.HasPrefix(name, "crowded/")
	})
}

// Proof is one run of rheo prove.
type Proof struct {
	// Connect opens a new, independent connection pool.
	Connect func(ctx context.Context, wrap database.WrapConn) (database.Database, error)
	Sandbox database.SandboxName
	// Topics selects what to check. The settings are always checked, because they determine whether it is safe to
	// continue.
	Topics []string
	// Report receives each result. If it returns an error, the proof ends.
	Report func(Result) error
	// Tell receives a message when the sandbox is created or removed.
	Tell func(sentence string)
}

var (
	// ErrUnusable means that a problem with the settings prevents all further checks.
	ErrUnusable = errors.New("the other guarantees cannot be checked until this is fixed")
	// ErrNotRemoved means that the sandbox may still exist.
	ErrNotRemoved = errors.New("cannot remove the sandbox")
)

// Run checks the promises. A broken promise is a result, not an error. If ctx is cancelled, Run removes the sandbox and
// returns ctx's error.
func (p *Proof) Run(ctx context.Context) (err error) {
	db, err := p.Connect(ctx, nil)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, db.Close(ctx)) }()
	if err := p.checkSettings(ctx, db); err != nil || slices.Equal(p.Topics, []string{settingsTopic}) {
		return err
	}
	work, cancel := withGrace(ctx)
	defer cancel()
	sandbox := db.Sandbox(p.Sandbox)
	if err := sandbox.Create(work); err != nil {
		_ = RemoveSandbox(ctx, &sandbox) // best effort; it is empty if it exists at all
		return fmt.Errorf("cannot create %s: %w", sandbox.Place, err)
	}
	p.Tell("Working in " + sandbox.Place + ".")
	defer func() {
		if failure := RemoveSandbox(ctx, &sandbox); failure != nil {
			err = fmt.Errorf("%w, %s: %w", ErrNotRemoved, sandbox.Place, failure) // this outranks any earlier error
			return
		}
		p.Tell("Removed " + sandbox.Place + ".")
	}()
	if err := withStore(&sandbox, func(s rheo.Store) error { return prepareStore(work, s) }); err != nil {
		return err
	}
	if err := p.runSuite(ctx, &sandbox); err != nil || !slices.Contains(p.Topics, faultsTopic) {
		return err
	}
	return p.runCampaign(ctx, &sandbox)
}

// withGrace returns a context that is cancelled a few seconds after ctx. Use it for writes: a server may keep executing
// a cancelled call, and could then write to the sandbox after we have removed it.
func withGrace(ctx context.Context) (context.Context, context.CancelFunc) {
	const grace = 5 * time.Second
	work, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(grace, cancel) })
	return work, func() {
		stop()
		cancel()
	}
}

// RemoveSandbox removes the sandbox, even if ctx is cancelled.
func RemoveSandbox(ctx context.Context, sandbox *database.Sandbox) error {
	const timeout = 5 * time.Minute // Redis has to scan all of its keys
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout)
	defer cancel()
	if sandbox.Remove(ctx) == nil {
		return nil
	}
	// Retry, because the first attempt may have hit a dead connection or a call that the server was still executing.
	return sandbox.Remove(ctx)
}

func (p *Proof) checkSettings(ctx context.Context, db database.Database) error {
	for _, check := range db.Checks() {
		r := Result{Topic: settingsTopic, Promise: check.Promise, Outcome: Held, Findings: check.Run(ctx)}
		switch {
		case r.Findings.Has(database.Problem):
			r.Outcome = Broken
		case r.Findings.Has(database.Warning):
			r.Outcome = Warning
		case r.Findings.Has(database.Skipped):
			r.Outcome = Skipped
		}
		if err := p.reportResult(ctx, r); err != nil {
			return err
		}
		if check.Essential && r.Outcome == Broken {
			return ErrUnusable
		}
	}
	return nil
}

// reportResult drops the result if ctx is cancelled, because a check that was interrupted is not a broken promise.
func (p *Proof) reportResult(ctx context.Context, r Result) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	return p.Report(r)
}

func newResult(topic, promise string, err error) Result {
	r := Result{Topic: topic, Promise: promise, Outcome: Held}
	if errors.Is(err, storetest.ErrSkipped) {
		r.Outcome = Skipped
		r.Detail = strings.TrimPrefix(err.Error(), storetest.ErrSkipped.Error()+": ")
	} else if err != nil {
		r.Outcome = Broken
		r.Detail = err.Error()
	}
	return r
}

// suiteScale shrinks the suite's large cases, to limit the load on a production server.
const suiteScale = 0.1

// namesFullSize matches the case names that claim a larger size than we test at suiteScale.
var namesFullSize = regexp.MustCompile(`can have \d+|thousands|ten thousand`)

// runSuite runs one case at a time. The cases share their tables, because creating tables costs more than most cases
// do.
func (p *Proof) runSuite(ctx context.Context, sandbox *database.Sandbox) error {
	work, cancel := withGrace(ctx)
	defer cancel()
	target := storetest.Target{
		Open:    func(clock *storetest.Clock) rheo.Store { return sandbox.Open(clock) },
		BeginTx: sandbox.BeginTx, OneProcess: sandbox.OneProcess, OneWriter: sandbox.OneWriter, Scale: suiteScale,
	}
	for _, name := range listCases() {
		topic, promise, _ := strings.Cut(name, "/")
		if !slices.Contains(p.Topics, topic) {
			continue
		}
		r := newResult(topic, promise, storetest.RunCase(work, name, target))
		if r.Outcome == Held && namesFullSize.MatchString(promise) {
			r.Detail = "checked with a tenth of that, to keep the load low"
		}
		if err := p.reportResult(ctx, r); err != nil {
			return err
		}
		if err := withStore(sandbox, func(s rheo.Store) error { return deleteStreams(work, s) }); err != nil {
			return fmt.Errorf("cannot empty the sandbox for the next check: %w", err)
		}
	}
	return nil
}

func withStore(sandbox *database.Sandbox, f func(rheo.Store) error) error {
	s := sandbox.Open(nil)
	err := f(s)
	if closer, ok := s.(io.Closer); ok {
		err = errors.Join(err, closer.Close())
	}
	return err
}

// patience limits each step, so that an unresponsive server can't hang the proof.
const patience = 2 * time.Minute

// prepareStore creates the schema. It also checks that the store is empty, as a safeguard against ever running
// deleteStreams on the user's store.
func prepareStore(ctx context.Context, s rheo.Store) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	if s, ok := s.(interface {
		EnsureSchema(ctx context.Context) error
	}); ok {
		if err := s.EnsureSchema(ctx); err != nil {
			return fmt.Errorf("cannot create a store in the sandbox: %w", err)
		}
	}
	streams, err := s.Streams(ctx)
	if len(streams) > 0 {
		return fmt.Errorf("the sandbox is not empty: it has the stream %q", streams[0].Name)
	}
	return err
}

func deleteStreams(ctx context.Context, s rheo.Store) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	streams, err := s.Streams(ctx)
	for i := 0; i < len(streams) && err == nil; i++ {
		err = s.DeleteStream(ctx, streams[i].Name)
	}
	return err
}
