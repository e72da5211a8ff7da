package storetest_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/storetest"
)

func simpleTarget(bug string) storetest.Target {
	var last *simpleStore
	return storetest.Target{OneProcess: true, Open: func(clock *storetest.Clock) rheo.Store {
		if last == nil {
			last = openSimple(clock, bug)
		} else {
			last = last.reopen()
		}
		return last
	}}
}

func TestRunCase(t *testing.T) {
	t.Parallel()
	const bug = "dead letters are forgotten"
	name := plantedBugs[bug]
	if err := storetest.RunCase(t.Context(), name, simpleTarget("")); err != nil {
		t.Errorf("a good store: %v", err)
	}
	if err := storetest.RunCase(t.Context(), name, simpleTarget(bug)); err == nil || !strings.Contains(err.Error(), "dead letters: got") {
		t.Errorf("a store with a bug: %v", err)
	}
	panics := storetest.Target{Open: func(*storetest.Clock) rheo.Store { panic("boom") }}
	if err := storetest.RunCase(t.Context(), name, panics); err == nil || !strings.Contains(err.Error(), "panic: boom") {
		t.Errorf("a store that panics: %v", err)
	}
	if err := storetest.RunCase(t.Context(), plantedBugs["a rollback commits"], simpleTarget("")); !errors.Is(err, storetest.ErrSkipped) {
		t.Errorf("without BeginTx: %v", err)
	}
	if err := storetest.RunCase(t.Context(), "no/such case", simpleTarget("")); !errors.Is(err, rheo.ErrInvalid) {
		t.Errorf("a wrong name: %v", err)
	}
}
