package storetest

import (
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

type modelLog struct {
	first, last int64
	erased      map[int64]bool
}

func newModelLogs() []modelLog {
	logs := make([]modelLog, modelPartitions)
	for p := range logs {
		logs[p] = modelLog{first: 1, erased: make(map[int64]bool)}
	}
	return logs
}

func (l *modelLog) has(sequence int64) bool {
	return sequence >= l.first && sequence <= l.last && !l.erased[sequence]
}

// trimSome trims events that every group has reached, which leaves the groups with retained copies of their unfinished
// events. The store decides how to divide the limit among the partitions.
func (m *model) trimSome() {
	m.Helper()
	through := make([]int64, len(m.logs))
	for p := range through {
		through[p] = m.logs[p].last
		for _, g := range m.groups {
			through[p] = min(through[p], g.partitions[p].cursor)
		}
		through[p] = max(0, through[p]-m.rng.Int64N(4))
	}
	limit := int64(1 + m.rng.IntN(40))
	removed := m.trim(limit, through...)
	info := m.streamInfo()
	var left int64
	for p := range m.logs {
		l := &m.logs[p]
		if info.First[p] < l.first || info.First[p] > max(l.first, through[p]+1) {
			m.Fatalf("partition %d begins with event %d after a trim through %d; it began with event %d", p, info.First[p], through[p], l.first)
		}
		removed -= info.First[p] - l.first
		left += max(0, through[p]+1-info.First[p])
		limit -= info.First[p] - l.first
		l.first = info.First[p]
	}
	equal(m.subject, "events that a trim has counted and not removed", removed, 0)
	if limit < 0 || limit > 0 && left > 0 {
		m.Fatalf("a trim through %v has left %d events, and could remove %d more", through, left, limit)
	}
}

// eraseSome erases up to four random events, which may be in flight or exist only as retained copies.
func (m *model) eraseSome() {
	m.Helper()
	ranges := make(map[int][]store.Range)
	var must, may int64
	for range 1 + m.rng.IntN(4) {
		p := m.rng.IntN(len(m.logs))
		l := &m.logs[p]
		if l.last == 0 {
			continue
		}
		sequence := 1 + m.rng.Int64N(l.last)
		switch {
		case l.has(sequence) || m.isKept(p, sequence):
			must++
		case !l.erased[sequence]: // an unneeded retained copy may linger until the next trim
			may++
		}
		l.erased[sequence] = true
		for _, g := range m.groups {
			g.partitions[p].eraseEvent(sequence)
		}
		ranges[p] = append(ranges[p], store.Range{From: sequence, To: sequence})
	}
	for p := range ranges {
		slices.SortFunc(ranges[p], func(a, b store.Range) int { return int(a.From - b.From) })
		ranges[p] = slices.Compact(ranges[p])
	}
	n, err := m.store.Erase(m.Context(), store.EraseRequest{Stream: m.stream.Name(), Ranges: ranges})
	m.noError(err)
	if n < must || n > must+may {
		m.Fatalf("erasing %v has erased %d events, want %d to %d", ranges, n, must, must+may)
	}
}

func (p *modelPartition) eraseEvent(sequence int64) {
	if e := p.events[sequence]; e != nil && e.state == waiting && e.failed == 0 {
		p.ahead = append(p.ahead, sequence)
		slices.Sort(p.ahead)
	}
	delete(p.events, sequence)
}

// isKept reports whether an event has been trimmed from the log while a group still needs it.
func (m *model) isKept(p int, sequence int64) bool {
	return sequence < m.logs[p].first && slices.ContainsFunc(m.groups, func(g *modelGroup) bool {
		e := g.partitions[p].events[sequence]
		return e != nil && e.state != finished
	})
}

// isKeptOpen reports whether e is a pending event that has been trimmed from the log, on a store that still replays
// such events. e may be nil.
func (m *model) isKeptOpen(p int, sequence int64, e *modelEvent) bool {
	return sequence < m.logs[p].first && e != nil && e.isOpen() && openKeeper.has(m.subject)
}

func (m *model) replaceGroup(g *modelGroup) {
	m.Helper()
	m.deleteGroup(g.name)
	m.createGroup(g.name, g.config)
	g.resetProgress(m.logs)
}

func (m *model) replaceStream() {
	m.Helper()
	m.deleteStream()
	clear(m.filled)
	m.createStream(modelPartitions)
	m.logs = newModelLogs()
	for _, g := range m.groups {
		m.createGroup(g.name, g.config)
		g.resetProgress(m.logs)
	}
}

// resetProgress keeps the old deliveries, so that later steps try to use their lost leases.
func (g *modelGroup) resetProgress(logs []modelLog) {
	g.partitions = nil
	for _, l := range logs {
		p := &modelPartition{cursor: l.first - 1, events: make(map[int64]*modelEvent)}
		if g.config.Start == rheo.End {
			p.cursor = l.last
		}
		g.partitions = append(g.partitions, p)
	}
}

// learnPassed advances the model's cursor to the store's. A fetch can move the cursor without delivering anything: past
// erased events or, with OrderingKey, past events that are waiting behind their key.
func (p *modelPartition) learnPassed(l *modelLog, cursor int64, keyed bool) {
	for p.cursor < cursor && keyed {
		p.passEvent(p.cursor+1, l)
	}
	for p.cursor < cursor && l.erased[p.cursor+1] {
		p.cursor++
	}
}

// passEvent moves the cursor to an undelivered event, which becomes pending if it is still in the log.
func (p *modelPartition) passEvent(sequence int64, l *modelLog) {
	p.cursor = sequence
	if l.has(sequence) {
		p.events[sequence] = &modelEvent{}
	}
}
