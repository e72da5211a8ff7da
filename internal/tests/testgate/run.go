package main

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
)

// A file of results has the events of the first run, followed by those of each rerun. Nothing labels a rerun, so it is
// recognized by its package, which has already ended once.
//
// gotestsum trusts a rerun's exit status, which can be 0 although nothing was proven. After a goroutine leak, it reruns
// no test at all. After a crash, it reruns the test that was interrupted, but not those that never started. And a
// subtest with a random name is not found again. A failure is therefore cleared only if the same test passes later, and
// only if checkRerunnable has no objection.

// These actions of go test -json end a test or a package.
const (
	passed  = "pass"
	failed  = "fail"
	skipped = "skip"
)

type event struct{ Action, Package, Test, Output, Key, Value string }

// run is the output of one gotestsum invocation.
type run struct {
	name     string
	packages []*packageRun
}

// packageRun is the first run of a package, together with its reruns.
type packageRun struct {
	path string
	// result is empty until the first run has ended.
	result         string
	hasRace        bool
	hasFailedRerun bool
	tests          map[string]*testRun
	skips          []skip
}

type testRun struct {
	// first and rerun count results by action. A test can have several results, because of -count or because a parent
	// runs again with each of its failed subtests.
	first, rerun map[string]int
	output       []byte
	isRunning    bool
	forbidsRerun bool
}

type skip struct {
	test   string
	output []byte
}

func readRun(name string, results io.Reader) (*run, error) {
	r := &run{name: name}
	for events := json.NewDecoder(results); events.More(); {
		var e event
		if err := events.Decode(&e); err != nil {
			return nil, fmt.Errorf("cannot read the output of go test: %w", err)
		}
		if e.Package != "" { // the compiler's output has no package
			r.findPackage(e.Package).addEvent(e)
		}
	}
	return r, nil
}

// findPackage adds the package if it is new.
func (r *run) findPackage(path string) *packageRun {
	for _, p := range r.packages {
		if p.path == path {
			return p
		}
	}
	p := &packageRun{path: path, tests: map[string]*testRun{}}
	r.packages = append(r.packages, p)
	return p
}

func (p *packageRun) addEvent(e event) {
	if strings.Contains(e.Output, "WARNING: DATA RACE") {
		p.hasRace = true
	}
	isRerun := p.result != ""
	isResult := e.Action == passed || e.Action == failed || e.Action == skipped
	if e.Test == "" {
		if isRerun && e.Action == failed {
			p.hasFailedRerun = true
		}
		if isResult && !isRerun {
			p.result = e.Action
		}
		return
	}
	t := p.tests[e.Test]
	if t == nil {
		t = &testRun{first: map[string]int{}, rerun: map[string]int{}}
		p.tests[e.Test] = t
	}
	switch e.Action {
	case "run":
		t.output = nil
		t.isRunning = true
	case "output":
		t.output = append(t.output, e.Output...)
	case "attr":
		if e.Key == "rerun" && e.Value == "never" { // set by tier.NoRerun
			t.forbidsRerun = true
		}
	case skipped:
		p.skips = append(p.skips, skip{e.Test, t.output})
	}
	if !isResult {
		return
	}
	t.isRunning = false
	if isRerun {
		t.rerun[e.Action]++
	} else {
		t.first[e.Action]++
	}
}

// checkRerunnable returns an error if the package has failed in a way that no rerun can clear.
func (p *packageRun) checkRerunnable() error {
	if p.hasRace {
		return fmt.Errorf("%s has a data race, which is never rerun", p.path)
	}
	hasFailedTest := false
	for _, name := range p.listTests() {
		t := p.tests[name]
		if t.isRunning {
			return fmt.Errorf("%s ended during %s, so some tests may not have run", p.path, name)
		}
		if t.first[failed] == 0 {
			continue
		}
		if t.forbidsRerun {
			return fmt.Errorf("%s %s failed in a chaos run, which is never rerun", p.path, name)
		}
		hasFailedTest = true
	}
	if !hasFailedTest {
		return fmt.Errorf("%s failed outside its tests, such as in the build or in TestMain", p.path)
	}
	return nil
}

// checkPassed returns an error unless the package passed at once, or reruns have cleared all of its failures.
func (p *packageRun) checkPassed() error {
	if p.result == passed || p.result == skipped {
		return nil
	}
	if err := p.checkRerunnable(); err != nil {
		return err
	}
	for _, name := range slices.Backward(p.listTests()) { // report a subtest in preference to its parent
		if t := p.tests[name]; t.first[failed] > 0 && !t.hasPassedRerun() {
			return fmt.Errorf("%s %s failed", p.path, name)
		}
	}
	if p.hasFailedRerun {
		return fmt.Errorf("%s failed during a rerun", p.path)
	}
	return nil
}

func (p *packageRun) listTests() []string { return slices.Sorted(maps.Keys(p.tests)) }

func (t *testRun) hasPassedRerun() bool { return t.rerun[passed] > 0 && t.rerun[failed] == 0 }

// listReruns omits parents that failed only because a subtest did.
func (p *packageRun) listReruns() []string {
	var failures, lines []string
	for _, name := range p.listTests() {
		if p.tests[name].first[failed] > 0 {
			failures = append(failures, name)
		}
	}
	for _, name := range failures {
		t := p.tests[name]
		isParent := slices.ContainsFunc(failures, func(other string) bool { return strings.HasPrefix(other, name+"/") })
		if isParent || len(t.rerun) == 0 {
			continue
		}
		verdict := "did not pass"
		if t.hasPassedRerun() {
			verdict = "passed"
		}
		lines = append(lines, fmt.Sprintf("%s %s (the rerun %s)", p.path, name, verdict))
	}
	return lines
}

// countResults adds the results of the first run to counts, in which a cleared failure counts as a pass.
func (p *packageRun) countResults(counts map[string]int) {
	for _, t := range p.tests {
		counts[passed] += t.first[passed]
		counts[skipped] += t.first[skipped]
		switch {
		case t.hasPassedRerun():
			counts[passed] += t.first[failed]
		case t.isRunning && p.result != passed:
			counts[failed]++
		default:
			counts[failed] += t.first[failed]
		}
	}
}
