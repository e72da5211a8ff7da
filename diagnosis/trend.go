package diagnosis

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/rheo-go/rheo"
)

// A trend is computed from two samples, which come from the stored timeline or a History. If 900 events were appended
// between them and 300 more are unfinished, the group has finished 600.

// Trend describes a group's activity over the last Span. The zero value means that it is unknown.
type Trend struct {
	Span time.Duration
	// Arrived counts appended events. Finished includes dead letters, and events that the group's filter excludes.
	Arrived, Finished int64
}

func (t Trend) perSecond(events int64) float64 {
	if t.Span <= 0 {
		return 0
	}
	return float64(events) / t.Span.Seconds()
}

// noise returns how much Arrived and Finished can differ by chance, because events come and go in batches.
func (t Trend) noise() int64 { return max(2, t.Finished/50) }

func (t Trend) grows() bool { return t.Arrived-t.Finished > t.noise() }

func (t Trend) shrinks() bool { return t.Finished-t.Arrived > t.noise() }

// timeFor returns how long a backlog of this size takes to clear. The trend must be shrinking.
func (t Trend) timeFor(events int64) time.Duration {
	const century = 100 * 365 * 24 * time.Hour
	seconds := float64(events) / t.perSecond(t.Finished-t.Arrived)
	return time.Duration(min(seconds, century.Seconds()) * float64(time.Second))
}

const (
	// A trend normally covers trendSpan, and at least minSpan. Readings older than maxSpan are too stale to use.
	trendSpan       = time.Minute
	minSpan         = time.Second
	maxSpan         = 15 * time.Minute
	readingInterval = 2 * time.Second
)

// History remembers each group's readings from the last minute, and one sample per minute for the last hour. The
// zero value is ready to use, and it is safe for concurrent use.
type History struct {
	mu       sync.Mutex
	readings map[groupKey][]rheo.Sample // oldest first
	hours    map[groupKey][]rheo.Sample // one sample per minute since the group was last idle
	sweptAt  time.Time
}

type groupKey struct{ stream, name, id string }

func trendBetween(before, after rheo.Sample) Trend {
	growth := after.Unfinished - before.Unfinished
	finished := max(0, after.Appended-before.Appended-growth)
	return Trend{Span: after.At.Sub(before.At), Arrived: max(0, finished+growth), Finished: finished}
}

// Add records a group's progress at the given time, and returns its trend up to that point.
func (h *History) Add(g *rheo.GroupInfo, at time.Time) Trend {
	now := g.Sample(at)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.forgetOldGroups(at)
	key := groupKey{g.Stream, g.Name, g.ID}
	readings := h.readings[key]
	for len(readings) > 1 && at.Sub(readings[1].At) >= trendSpan || len(readings) > 0 && at.Sub(readings[0].At) > maxSpan {
		readings = readings[1:]
	}
	trend := findTrend(readings, now)
	if len(readings) == 0 || at.Sub(readings[len(readings)-1].At) >= readingInterval {
		readings = append(readings, now)
	}
	h.readings[key] = readings
	h.hours[key] = addToHour(h.hours[key], now)
	return trend
}

func addToHour(hour []rheo.Sample, s rheo.Sample) []rheo.Sample {
	switch {
	case len(hour) == 0, s.Unfinished == 0:
		return []rheo.Sample{s}
	case s.At.Sub(hour[len(hour)-1].At) < time.Minute:
		return hour
	case s.At.Sub(hour[0].At) > time.Hour:
		hour = hour[1:]
	}
	return append(hour, s)
}

func (h *History) listHour(g *rheo.GroupInfo) []rheo.Sample {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.hours[groupKey{g.Stream, g.Name, g.ID}])
}

// listSamples merges the timeline's samples with the History's, oldest first, and appends a sample of the present.
func (s *State) listSamples() []rheo.Sample {
	samples := slices.Concat(s.Timeline.Samples, s.seen)
	samples = slices.DeleteFunc(samples, func(one rheo.Sample) bool { return s.Now.Sub(one.At) < minSpan })
	slices.SortFunc(samples, func(a, b rheo.Sample) int { return a.At.Compare(b.At) })
	return append(samples, s.Group.Sample(s.Now))
}

// trendOver returns the trend since the newest sample that is at least span old.
func (d *diagnosis) trendOver(span time.Duration) Trend {
	for _, s := range slices.Backward(d.samples) {
		if d.Now.Sub(s.At) >= span {
			return trendBetween(s, d.samples[len(d.samples)-1])
		}
	}
	return Trend{}
}

func (s *State) findStoredTrend() Trend {
	recent := slices.DeleteFunc(slices.Clone(s.Timeline.Samples), func(one rheo.Sample) bool {
		age := s.Now.Sub(one.At)
		return age < backlogAge || age > 2*trendSpan
	})
	return findTrend(recent, s.Group.Sample(s.Now))
}

func (h *History) forgetOldGroups(now time.Time) {
	if h.readings == nil {
		h.readings = make(map[groupKey][]rheo.Sample)
		h.hours = make(map[groupKey][]rheo.Sample)
	}
	if now.Sub(h.sweptAt) < maxSpan {
		return
	}
	h.sweptAt = now
	maps.DeleteFunc(h.readings, func(_ groupKey, readings []rheo.Sample) bool { return now.Sub(readings[len(readings)-1].At) > maxSpan })
	maps.DeleteFunc(h.hours, func(key groupKey, _ []rheo.Sample) bool { return h.readings[key] == nil })
}

// findTrend returns the trend over all readings. If the backlog grew overall but is shrinking in the more recent half,
// it returns only that half, because the group is working off a burst.
func findTrend(readings []rheo.Sample, now rheo.Sample) Trend {
	readings = dropBeforeReplay(readings, now)
	if len(readings) == 0 || now.At.Sub(readings[0].At) < minSpan {
		return Trend{}
	}
	whole := trendBetween(readings[0], now)
	recent := whole
	for _, r := range readings {
		if now.At.Sub(r.At) >= max(min(whole.Span, trendSpan)/2, backlogAge) {
			recent = trendBetween(r, now)
		}
	}
	if whole.grows() && recent.shrinks() {
		return recent
	}
	return whole
}

// dropBeforeReplay returns the readings since the backlog last grew by more than was appended. Only a replay, a seek or a
// redrive does that, and its jump says nothing about where the backlog is heading.
func dropBeforeReplay(readings []rheo.Sample, now rheo.Sample) []rheo.Sample {
	after := now
	for i, before := range slices.Backward(readings) {
		if after.Unfinished-before.Unfinished > after.Appended-before.Appended {
			return readings[i+1:]
		}
		after = before
	}
	return readings
}
