package storeparts_test

import (
	"context"
	"errors"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
)

func TestLifetimeRefusesCallsAfterClose(t *testing.T) {
	t.Parallel()
	var life storeparts.Lifetime
	if err := life.Begin(t.Context()); err != nil {
		t.Errorf("before Close: %v", err)
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if err := life.Begin(ended); !errors.Is(err, context.Canceled) {
		t.Errorf("with a context that has ended: %v", err)
	}
	background := life.Context()
	if !life.Close() || life.Close() {
		t.Error("Close must report whether it was the first")
	}
	if background.Err() == nil {
		t.Error("the context goes on after Close")
	}
	if err := life.Begin(t.Context()); !errors.Is(err, rheo.ErrClosed) {
		t.Errorf("after Close: %v", err)
	}
}

func TestLifetimeWaitsForGoroutines(t *testing.T) {
	t.Parallel()
	var life storeparts.Lifetime
	done := false
	life.Go(func() {
		<-life.Context().Done()
		done = true
	})
	life.Close()
	if !done {
		t.Error("Close did not wait")
	}
	ranAtOnce := false
	life.Go(func() { ranAtOnce = true })
	if !ranAtOnce {
		t.Error("after Close, Go must run the function before it returns")
	}
}
