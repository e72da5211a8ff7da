package rheo

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/rheo-go/rheo/internal/consumer"
)

// runSettings is what a policy needs to know about the consumer or receiver that calls it.
type runSettings struct {
	// A consumer sets these two before its handlers start. They stay zero for a receiver.
	handlerTimeout time.Duration
	stopping       <-chan struct{}

	isStrict atomic.Bool // the group had StrictOrder when the run last read it
	warnings sync.Map    // the type names and messages that have been logged
}

func settingsOfRun(r *consumer.Run) *runSettings { return r.Group.(consumedGroup).settings }

// settingsOf returns empty settings for a delivery that a test has constructed.
func settingsOf(d *Delivery) *runSettings {
	if d.held == nil {
		return new(runSettings)
	}
	return settingsOfRun(consumer.RunOf(d.held))
}

func (s *runSettings) isStopping() bool {
	select {
	case <-s.stopping:
		return true
	default:
		return false
	}
}
