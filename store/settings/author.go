package settings

import (
	"context"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/changes"
)

// The settings record who changed them last, for `rheo group info` to display. A store's methods have no parameter for
// the author, so it is passed in the context.

// Author identifies which process made a call, and when. The client adds it to the context, from which it is copied
// into [rheo.ConfigChange]. A store needs it only to forward calls to another process.
type Author struct {
	Process string
	Time    time.Time
}

// FindAuthor returns the author that ctx carries, or the zero value.
func FindAuthor(ctx context.Context) Author {
	if trace := changes.FindTrace[rheo.StreamConfig](ctx); trace != nil {
		return Author(trace.Author)
	}
	if trace := changes.FindTrace[rheo.GroupConfig](ctx); trace != nil {
		return Author(trace.Author)
	}
	return Author{}
}

// WithAuthor returns a context that carries the author. It returns ctx unchanged if author is zero or ctx already
// has one.
func WithAuthor(ctx context.Context, author Author) context.Context {
	if author.Process == "" || FindAuthor(ctx).Process != "" {
		return ctx
	}
	ofStream := &changes.Trace[rheo.StreamConfig]{Author: changes.Author(author)}
	ofGroup := &changes.Trace[rheo.GroupConfig]{Author: changes.Author(author)}
	return ofStream.AddTo(ofGroup.AddTo(ctx))
}
