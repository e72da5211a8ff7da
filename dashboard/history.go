package dashboard

import (
	"slices"
	"sync"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/diagnosis"
)

// A store knows only how far a group is now. For rates and charts, the dashboard keeps samples of the last hour in
// memory. If a group had finished 1,200 events a minute ago and 1,800 now, it handles 10 a second.

const (
	sampleInterval = time.Minute
	// minSpan is the time over which the number of events a second is measured, at least.
	minSpan = 5 * time.Second
)

// history remembers the progress of all groups over the last hour.
type history struct {
	mu      sync.Mutex
	samples []sample
	latest  sample

	lastMinute diagnosis.History
}

type sample struct {
	at           time.Time
	groups       map[groupID]counts
	handlerTimes map[groupID]time.Duration
}

type groupID struct{ Stream, Group string }

type counts struct{ appended, finished, unfinished int64 }

// point is the state of a group at one time. The numbers of events a second are since the point before.
type point struct {
	At                time.Time
	Appended, Handled float64
	Unfinished        float64
	HandlerTime       time.Duration // 0 if this process has no consumer of the group
}

// add keeps one sample a minute, and the latest one. In the first minutes it keeps more, so that the charts appear soon.
func (h *history) add(p *progress, handlerTimes map[groupID]time.Duration) {
	now := sample{at: p.At, groups: make(map[groupID]counts), handlerTimes: handlerTimes}
	for i := range p.Streams {
		for _, g := range p.Streams[i].Groups {
			now.groups[groupID{g.Stream, g.Name}] = countEvents(&g)
			h.lastMinute.Add(&g, p.At)
		}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.latest = now
	if n := len(h.samples); n > 0 {
		interval := min(max(minSpan, now.at.Sub(h.samples[0].at)/10), sampleInterval-time.Second)
		if now.at.Sub(h.samples[n-1].at) < interval {
			return
		}
	}
	h.samples = append(h.samples, now)
	for now.at.Sub(h.samples[0].at) > time.Hour+sampleInterval {
		h.samples = h.samples[1:]
	}
}

func countEvents(g *rheo.GroupInfo) counts {
	c := counts{unfinished: g.Unfinished}
	for _, p := range g.Partitions {
		c.appended += p.Last
	}
	c.finished = c.appended - c.unfinished
	return c
}

// pointsOf returns what is known about the last hour of a group, the oldest point first.
func (h *history) pointsOf(id groupID) []point {
	h.mu.Lock()
	defer h.mu.Unlock()
	samples := h.samples
	for len(samples) > 0 && h.latest.at.Sub(samples[len(samples)-1].at) < minSpan {
		samples = samples[:len(samples)-1]
	}
	var points []point
	var before sample
	for _, s := range append(slices.Clip(samples), h.latest) {
		now, exists := s.groups[id]
		if !exists {
			continue
		}
		if then, ok := before.groups[id]; ok {
			seconds := s.at.Sub(before.at).Seconds()
			points = append(points, point{
				At: s.at, Unfinished: float64(now.unfinished), HandlerTime: s.handlerTimes[id],
				Appended: max(0, float64(now.appended-then.appended)) / seconds,
				Handled:  max(0, float64(now.finished-then.finished)) / seconds, // a replay makes it negative
			})
		}
		before = s
	}
	return points
}
