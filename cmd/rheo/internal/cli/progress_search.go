package cli

import (
	"context"
	"iter"
	"sync/atomic"

	"github.com/rheo-go/rheo"
)

// searchProgress shows how much of a log a command has searched.
type searchProgress struct {
	app      *app
	label    string
	prepare  func() // if set, it runs before the bar appears
	bar      *progress
	hasTotal bool
	searched atomic.Int64
}

// showSearch returns a context for a call that may search the log. Until the call does, the terminal shows only the time. Call hide at the end.
func (a *app) showSearch(ctx context.Context, label string) (context.Context, *searchProgress) {
	s := &searchProgress{app: a, label: label, bar: a.showProgress(label, 0, nil)}
	return rheo.WithSearchProgress(ctx, s.updateBar), s
}

// updateBar takes a report of the search. The first one replaces the time by a bar.
func (s *searchProgress) updateBar(searched, total int64) {
	s.searched.Store(searched)
	if s.hasTotal {
		return
	}
	s.hide()
	if s.prepare != nil {
		s.prepare()
	}
	s.bar = s.app.showProgress(s.label, total, s.searched.Load)
	s.hasTotal = true
}

// hide removes the bar until the next step of the search.
func (s *searchProgress) hide() {
	s.bar.stop()
	s.bar = nil
	s.hasTotal = false
}

// makeRoomFor hides the bar whenever there is something to print on the terminal, and at the end.
func (s *searchProgress) makeRoomFor(events iter.Seq2[rheo.Event, error]) iter.Seq2[rheo.Event, error] {
	return func(yield func(rheo.Event, error) bool) {
		defer s.hide()
		for event, err := range events {
			if s.app.width > 0 {
				s.hide()
			}
			if !yield(event, err) {
				return
			}
		}
	}
}
