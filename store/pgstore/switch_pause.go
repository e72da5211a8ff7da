package pgstore

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/settings"
	"github.com/rheo-go/rheo/store/storekit"
)

// A group must not receive events while its layout is being switched. The switch uses an ordinary pause, which every
// release obeys. The pause expires unless it is renewed, so the group resumes if the switch is killed. The switch never
// shortens an operator's pause, and restores it afterwards if it had to be extended.

// switchPauseTime is how long the pause lasts without a renewal.
const switchPauseTime = 10 * time.Second

type switchPause struct {
	store  *pgStore
	group  store.GroupName
	reason string

	mutex       sync.Mutex
	written     []storekit.Pause // every pause that this switch has tried to store
	replaced    storekit.Pause   // the pause that the group would have without the switch
	handlersEnd time.Time        // how long handlers may keep running on leases that the switch ended
}

// keepDuring pauses the group, and renews the pause until work returns.
func (s *switchPause) keepDuring(ctx context.Context, work func() error) error {
	if err := s.renew(ctx); err != nil {
		return err
	}
	working, stop := context.WithCancel(ctx)
	var renewer sync.WaitGroup
	defer renewer.Wait()
	defer stop()
	renewer.Go(func() {
		for sleep(working, switchPauseTime/4) == nil {
			_ = s.renew(ctx) // if the pause lapses, the conversion will notice any new leases
		}
	})
	return work()
}

// coverHandlers makes the pause last until the given time, even if the switch finishes earlier.
func (s *switchPause) coverHandlers(ctx context.Context, until time.Time) error {
	s.mutex.Lock()
	if until.After(s.handlersEnd) {
		s.handlersEnd = until
	}
	s.mutex.Unlock()
	return s.renew(ctx)
}

func (s *switchPause) renew(ctx context.Context) error {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	now, err := s.store.databaseTime(ctx)
	if err != nil {
		return err
	}
	wanted := storekit.Pause{Reason: s.reason, Until: max(now.Add(switchPauseTime).UnixMicro(), s.handlersEnd.UnixMicro())}
	return s.edit(ctx, func(stored storekit.Pause) storekit.Pause {
		if stored.Until >= wanted.Until {
			return stored
		}
		if !slices.Contains(s.written, stored) {
			s.replaced = stored
		}
		s.written = append(s.written, wanted)
		return wanted
	})
}

// end lifts the pause, or shortens it to the time that the old handlers may still need. It works even if ctx is
// cancelled. Call it after keepDuring has returned.
func (s *switchPause) end(ctx context.Context) {
	if len(s.written) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), switchPauseTime)
	defer cancel()
	remaining := s.replaced
	if s.handlersEnd.UnixMicro() > remaining.Until {
		remaining = storekit.NewPause("a switch has ended the leases of handlers that may still be working", s.handlersEnd)
		s.store.logger().WarnContext(ctx, "the group is paused until the leases of its old handlers would have expired; if they have stopped, you can resume it",
			"stream", s.group.Stream, "group", s.group.Group, "until", s.handlersEnd)
	}
	_ = s.edit(ctx, func(stored storekit.Pause) storekit.Pause { // if this fails, the pause expires anyway
		if slices.Contains(s.written, stored) {
			return remaining
		}
		return stored
	})
}

// edit replaces the stored pause, calling choose again after each conflict.
func (s *switchPause) edit(ctx context.Context, choose func(stored storekit.Pause) storekit.Pause) error {
	return s.store.editGroup(ctx, s.group.Stream, s.group.Group, func(stored settings.Group) (settings.Group, error) {
		pause := choose(stored.Pause)
		if pause == stored.Pause {
			return stored, nil
		}
		return settings.PauseGroup(pause.Reason, time.UnixMicro(pause.Until))(stored)
	})
}
