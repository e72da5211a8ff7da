package playground

import (
	"context"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
)

// Ten times per second, we ask the store for the state of every event on the page and send the result to all browsers.
// The page therefore shows what the store reports, not what the playground expects.

type snapshot struct {
	Day     string              `json:"day"`
	Story   string              `json:"story"`
	Log     [partitions][]entry `json:"log"`
	Cards   []card              `json:"cards,omitempty"`
	Warned  int64               `json:"warned"`
	Waiting int64               `json:"waiting"`
	Dead    int64               `json:"dead"`
	// Forgotten counts finished events for which no warning was sent. It should stay 0.
	Forgotten    int  `json:"forgotten"`
	CanAdd       bool `json:"canAdd"`
	IsPaused     bool `json:"isPaused"`
	IsSMSDown    bool `json:"isSMSDown"`
	IsAlaskaDown bool `json:"isAlaskaDown"`

	replaced chan struct{} // closed when there is a newer snapshot
}

// An entry is an event in the diagram of the log.
type entry struct {
	quake
	Sequence int64  `json:"sequence"`
	State    string `json:"state"`
	Holder   string `json:"holder,omitempty"` // the consumer that holds the lease
	LostBy   string `json:"lostBy,omitempty"` // the consumer that crashed while handling the event

	lostProcess string // LostBy's process name
	wasDead     bool   // so that a discarded dead letter doesn't count as Forgotten
}

const (
	stateNew    = "new"
	stateFlight = "flight"
	stateRetry  = "retry"
	stateDead   = "dead"
	stateDone   = "done"
)

type card struct {
	Name      string  `json:"name"`
	Text      string  `json:"text"`
	Progress  float64 `json:"progress"` // 0 to 1: the job's progress, or after a crash the remaining lease
	IsRunning bool    `json:"isRunning"`
	IsSlow    bool    `json:"isSlow"`
	IsCrashed bool    `json:"isCrashed"`
}

type groupState struct {
	rheo.GroupInfo
	pending map[place]rheo.PendingEvent
	dead    map[place]bool
}

type place struct {
	partition int
	sequence  int64
}

// readGroup reads the states in the order in which events pass through them: new, pending, dead. An event that moves on
// between two reads is then still found, instead of appearing to be done.
func (w *world) readGroup(ctx context.Context) (*groupState, error) {
	info, err := w.alarms.Info(ctx)
	if err != nil {
		return nil, err
	}
	g := &groupState{GroupInfo: info, pending: make(map[place]rheo.PendingEvent), dead: make(map[place]bool)}
	for e, err := range w.alarms.Pending(ctx) {
		if err != nil {
			return nil, err
		}
		g.pending[place{e.Partition, e.Sequence}] = e
	}
	for e, err := range w.alarms.DeadLetters(ctx, rheo.Filter{}) {
		if err != nil {
			return nil, err
		}
		g.dead[place{e.Partition, e.Sequence}] = true
	}
	return g, nil
}

func (g *groupState) findState(at place) string {
	p := &g.Partitions[at.partition]
	undelivered := p.Unfinished - p.InFlight - p.Retrying
	e, isPending := g.pending[at]
	switch {
	case e.Consumer != "":
		return stateFlight
	case e.Attempts > 0:
		return stateRetry
	case isPending, at.sequence > p.Last-undelivered:
		return stateNew
	case g.dead[at]:
		return stateDead
	}
	return stateDone
}

func (w *world) publishSnapshot(ctx context.Context) error {
	const shown = 60 // finished events to show before each partition's committed offset
	g, err := w.readGroup(ctx)
	if err != nil {
		return err
	}
	s := &snapshot{
		Day: w.newest.Time.Format("2 January 2006"), Warned: w.warnings.len(), Waiting: g.Unfinished, Dead: g.DeadLetters,
		CanAdd: len(w.consumers) < maxConsumers, IsPaused: w.isPaused, IsSMSDown: w.isSMSDown.Load(), IsAlaskaDown: w.isAlaskaDown.Load(),
		replaced: make(chan struct{}),
	}
	for p, entries := range w.log {
		w.log[p] = nil
		for _, e := range entries {
			w.updateEntry(e, g, place{p, e.Sequence})
			if e.State == stateDone && !e.wasDead && !w.warnings.contains(e.Number) {
				s.Forgotten++
			} else if e.State == stateDone && e.Sequence <= g.Partitions[p].Frontier-shown {
				continue
			}
			w.log[p] = append(w.log[p], e)
			s.Log[p] = append(s.Log[p], *e)
		}
	}
	for _, c := range w.consumers {
		s.Cards = append(s.Cards, newCard(c, g))
	}
	s.Story = w.story
	if before := w.latest.Swap(s); before != nil {
		close(before.replaced)
	}
	return nil
}

// updateEntry sets an event's state, and updates the story if the event was dead-lettered or taken over after a crash.
func (w *world) updateEntry(e *entry, g *groupState, at place) {
	before := e.State
	process := g.pending[at].Consumer
	e.State = g.findState(at)
	e.Holder, _, _ = strings.Cut(process, "-")
	switch {
	case e.State == stateDead && before != stateDead:
		e.wasDead = true
		w.setStory("The event has failed too often, so it becomes a *dead letter*: set aside with its error, and out of the way.")
	case e.LostBy != "" && e.State == stateFlight && process != e.lostProcess:
		w.setStory("The lease of *%s* has ended, and *%s* has taken over. The event is not lost.", e.LostBy, e.Holder)
		e.LostBy = ""
	}
	for _, c := range w.consumers {
		if c.process.name == process && c.process.isCrashed.Load() {
			e.LostBy = c.name
			e.lostProcess = process
		}
	}
}

func newCard(c *consumer, g *groupState) card {
	shown := card{Name: c.name, IsRunning: c.isRunning, IsSlow: c.isSlow.Load(), IsCrashed: c.process.isCrashed.Load()}
	j := c.process.job.Load()
	switch {
	case shown.IsCrashed:
		shown.Text = "Crashed"
		for _, e := range g.pending {
			if left := time.Until(e.Until).Seconds(); e.Consumer == c.process.name && left > 0 {
				shown.Text = fmt.Sprintf("Crashed. Its lease ends in %.0f s", math.Ceil(left))
				shown.Progress = left / leaseDuration.Seconds()
			}
		}
	case j != nil:
		shown.Text = j.text
		shown.Progress = min(1, time.Since(j.began).Seconds()/j.takes.Seconds())
	case c.isRunning:
		shown.Text = "Free"
	default:
		shown.Text = "Stopped"
	}
	return shown
}
