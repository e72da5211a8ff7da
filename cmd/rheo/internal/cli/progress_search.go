package cli

import (
	"context"
	"iter"
	"sync/atomic"

	"github.com/rheo-go/rheo"
)

// searchProgress shows how much of the log a command has searched.
type searchProgress struct {
	app      *app
	label    string
	prepare  func() // optional; runs before the bar appears
	bar      *progress
	hasTotal bool
	searched atomic.Int64
}

// showSearch returns a context for a call that may search the log. The terminal shows only the elapsed time until a
// search starts. The caller must call hide.
func (a *app) showSearch(ctx context.Context, label string) (context.Context, *searchProgress) {
	s := &searchProgress{app: a, label: label, bar: a.showProgress(label, 0, nil)}
	return rheo.WithSearchProgress(ctx, s.updateBar), s
}

// updateBar receives the search's progress reports. The first report replaces the elapsed time with a bar.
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

// hide erases the bar until the next progress report.
func (s *searchProgress) hide() {
	s.bar.stop()
	s.bar = nil
	s.hasTotal = false
}

// makeRoomFor hides the bar before each event is printed to the terminal, and after the last.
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
