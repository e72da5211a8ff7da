package dashboard

import (
	"cmp"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/diagnosis"
)

// For rates and charts, the dashboard keeps an hour of samples in memory. If a group had finished 1,200 events a minute
// ago and has finished 1,800 now, it is handling 10 per second. The group's stored timeline covers the time before the
// dashboard started.

const (
	sampleInterval = time.Minute
	// minSpan is the shortest span over which we measure a rate.
	minSpan = 5 * time.Second
)

type history struct {
	mu      sync.Mutex
	samples []sample
	latest  sample

	lastMinute diagnosis.History
}

type sample struct {
	at     time.Time
	groups map[groupVersion]rheo.Sample
}

// groupVersion tells a group from a deleted one with the same name, whose samples would distort its rates.
type groupVersion struct {
	groupID
	id        string
	createdAt int64
}

func versionOf(g *rheo.GroupInfo) groupVersion {
	return groupVersion{groupID{g.Stream, g.Name}, g.ID, g.CreatedAt.UnixMicro()}
}

type groupID struct{ Stream, Group string }

// point is a group's state at one time. Its rates are per second, measured since the previous point.
type point struct {
	At                time.Time
	Appended, Handled float64
	Unfinished        float64
	HandlerTime       time.Duration // 0 if unknown
	// Finished is the rate according to the store's counts, which include events that a filter skips. For a group with
	// a filter, Handled must therefore come from the handlers' reports, and IsUnreported is true if there were none.
	Finished     float64
	IsUnreported bool
}

// add keeps one sample per minute, plus the latest. It samples more often at first, so that the charts appear quickly.
func (h *history) add(p *progress, handlerTimes map[groupID]time.Duration) {
	now := sample{at: p.At, groups: make(map[groupVersion]rheo.Sample)}
	for i := range p.Streams {
		for _, g := range p.Streams[i].Groups {
			id := groupID{g.Stream, g.Name}
			s := g.Sample(p.At)
			s.HandlerTime = cmp.Or(s.HandlerTime, handlerTimes[id])
			now.groups[versionOf(&g)] = s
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

// samplesOf returns the samples of a group, at least minSpan apart.
func (h *history) samplesOf(id groupVersion) (own []rheo.Sample) {
	h.mu.Lock()
	defer h.mu.Unlock()
	samples := h.samples
	for len(samples) > 0 && h.latest.at.Sub(samples[len(samples)-1].at) < minSpan {
		samples = samples[:len(samples)-1]
	}
	for _, s := range append(slices.Clip(samples), h.latest) {
		if found, ok := s.groups[id]; ok {
			own = append(own, found)
		}
	}
	return own
}

// pointsOf returns a group's last hour, oldest first. stored holds the samples from the group's timeline.
func (h *history) pointsOf(g *rheo.GroupInfo, stored []rheo.Sample) (points []point) {
	own := h.samplesOf(versionOf(g))
	samples := slices.DeleteFunc(slices.Clone(stored), func(s rheo.Sample) bool {
		return time.Since(s.At) > time.Hour+sampleInterval || len(own) > 0 && own[0].At.Sub(s.At) < minSpan
	})
	samples = append(samples, own...)
	for i := 1; i < len(samples); i++ {
		before := &samples[i-1]
		s := &samples[i]
		seconds := max(s.At.Sub(before.At), time.Second).Seconds()
		appended := s.Appended - before.Appended
		finished := appended - (s.Unfinished - before.Unfinished) // negative after a replay
		p := point{
			At: s.At, Unfinished: float64(s.Unfinished), HandlerTime: s.HandlerTime,
			Appended: float64(max(0, appended)) / seconds,
			Finished: float64(max(0, finished)) / seconds,
		}
		switch {
		case s.SuccessRate != nil:
			p.Handled = *s.SuccessRate
		case hasFilter(g) && p.Finished > 0:
			p.IsUnreported = true
		default:
			p.Handled = p.Finished
		}
		points = append(points, p)
	}
	return points
}

func hasFilter(g *rheo.GroupInfo) bool { return !reflect.ValueOf(g.Config.Filter).IsZero() }

func selectReported(points []point) []point {
	return slices.DeleteFunc(slices.Clone(points), func(p point) bool { return p.IsUnreported })
}
