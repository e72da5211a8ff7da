package storeparts_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
)

func TestReconnectWaitsLongerAfterEachError(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		var pauses []time.Duration
		last := time.Now()
		storeparts.Reconnect(ctx, func(context.Context) error {
			pauses = append(pauses, time.Since(last))
			last = time.Now()
			if len(pauses) == 12 {
				cancel()
			}
			return errors.New("no connection")
		})
		longest := 50 * time.Millisecond
		for i, pause := range pauses[1:] {
			if pause < longest/2 || pause > longest*3/2 {
				t.Errorf("pause %d is %v, want about %v", i+1, pause, longest)
			}
			longest = min(2*longest, 5*time.Second)
		}
	})
}

func TestReconnectStartsOverAfterASuccess(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		calls := 0
		var last time.Time
		storeparts.Reconnect(ctx, func(context.Context) error {
			calls++
			switch pause := time.Since(last); {
			case calls == 10 && pause > 0:
				t.Errorf("after a connection without an error there was a pause of %v", pause)
			case (calls == 11 || calls == 13) && pause > 75*time.Millisecond:
				t.Errorf("call %d came after %v, want at most 75ms", calls, pause)
			}
			defer func() { last = time.Now() }()
			switch calls {
			case 9:
				return nil
			case 12:
				time.Sleep(time.Minute) // a long connection that ends with an error
			case 13:
				cancel()
			}
			return errors.New("no connection")
		})
	})
}

func TestReconnectEnds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		calls := 0
		storeparts.Reconnect(t.Context(), func(context.Context) error {
			calls++
			return rheo.ErrUnsupported
		})
		if calls != 1 {
			t.Errorf("%d calls after ErrUnsupported, want 1", calls)
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		storeparts.Reconnect(ctx, func(context.Context) error {
			t.Error("a call with an ended context")
			return nil
		})
	})
}
