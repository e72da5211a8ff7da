package ledger_test

import (
	"cmp"
	"maps"
	"slices"

	"github.com/rheo-go/rheo/store/ledger"
)

// A model is the simplest implementation of a ledger: an entry for every open
// sequence, changed one at a time.
type model struct {
	cursor int64
	missed int64
	open   map[int64]entry
}

// An entry is a Run without its bounds.
type entry ledger.Run

func newModel(cursor int64) *model {
	return &model{cursor: max(cursor, 0), open: map[int64]entry{}}
}

func (m *model) runs() []ledger.Run {
	var runs []ledger.Run
	for s := int64(1); s <= m.cursor; s++ {
		e, ok := m.open[s]
		if !ok {
			continue
		}
		if n := len(runs); n > 0 && runs[n-1].To == s-1 {
			last := entry(runs[n-1])
			last.From, last.To = 0, 0
			if last == e {
				runs[n-1].To = s
				continue
			}
		}
		run := ledger.Run(e)
		run.From, run.To = s, s
		runs = append(runs, run)
	}
	return runs
}

// endOfRun returns the last sequence of the run that has s.
func (m *model) endOfRun(s int64) int64 {
	for _, run := range m.runs() {
		if run.To >= s {
			return run.To
		}
	}
	return s
}

func (m *model) frontier() int64 {
	for s := int64(1); s <= m.cursor; s++ {
		if _, ok := m.open[s]; ok {
			return s - 1
		}
	}
	return m.cursor
}

func (m *model) count(now int64) (c ledger.Counts) {
	for _, e := range m.open {
		if e.State == ledger.Leased && e.At > now {
			c.InFlight++
		} else {
			c.Waiting++
		}
		if e.Attempt == 0 && e.At == 0 {
			c.Behind++
		} else if e.Attempt == 0 {
			c.PutOff++
		}
	}
	return c
}

func (m *model) claim(c ledger.Claim) (got ledger.Claimed) {
	if c.Max <= 0 || c.Ordered && m.count(c.Now).InFlight > 0 {
		return got
	}
	if c.Keys != nil {
		return m.claimByKey(c)
	}
	left, dead, due := c.Max, 0, c.Now
	if c.Alone {
		left, due = 1, c.Now+ledger.SuspectDelay
	}
	for s := int64(1); s <= m.cursor && left > 0; s++ {
		e, ok := m.open[s]
		if !ok {
			continue
		}
		inFlight := e.State == ledger.Leased && e.At > c.Now
		passedOver := e.At > due || inFlight
		if e.State == ledger.Leased {
			e = expired(e)
		}
		reason := deathOf(e)
		suspect := e.Strikes >= ledger.SuspectStrikes
		passedOver = passedOver || reason != "" && dead == ledger.MaxDeadPerClaim || reason == "" && c.Alone && !suspect
		switch {
		case passedOver:
		case reason != "":
			dead++
			delete(m.open, s)
			got.Dead = deadAfter(got.Dead, s, e.Attempt, reason)
		case suspect && !c.Alone && c.Ordered && len(got.Spans) > 0:
			return got
		case suspect && !c.Alone:
			e.At, got.Suspect = c.Now+ledger.SuspectDelay, true
			for last := m.endOfRun(s); s < last && !c.Ordered; s++ {
				m.open[s] = e
			}
			m.open[s] = e
		default:
			left--
			m.hand(c, s, e, &got)
		}
		if c.Ordered && (passedOver || got.Suspect) {
			return got
		}
	}
	if c.Alone {
		return got
	}
	if left > 0 && c.First-1 > m.cursor {
		got.Missed = c.First - 1 - m.cursor
		m.missed, m.cursor = m.missed+got.Missed, c.First-1
	}
	if left > 0 && c.Selection != nil {
		m.offerSelected(c, left, &got)
		return got
	}
	if c.MaxRuns > 0 && len(m.runs()) >= c.MaxRuns {
		return got
	}
	for ; left > 0 && m.cursor < c.High; left-- {
		m.cursor++
		m.hand(c, m.cursor, entry{}, &got)
	}
	return got
}

func (m *model) offerSelected(c ledger.Claim, left int, got *ledger.Claimed) {
	selected := make(map[int64]bool)
	for _, r := range c.Selection.Ranges {
		for s := r.From; s <= r.To; s++ {
			selected[s] = true
		}
	}
	previous := int64(0)
	for s := m.cursor + 1; s <= c.Selection.Through && c.Selection.After <= m.cursor; s++ {
		if !selected[s] {
			continue
		}
		if left == 0 || s-1 != previous && c.MaxRuns > 0 && len(m.runs()) >= c.MaxRuns {
			return
		}
		left--
		got.Unselected += s - m.cursor - 1
		m.cursor = s
		m.hand(c, s, entry{}, got)
		previous = s
	}
	if c.Selection.After <= m.cursor && c.Selection.Through > m.cursor {
		got.Unselected += c.Selection.Through - m.cursor
		m.cursor = c.Selection.Through
	}
}

func (m *model) finish(sequences []int64) (changed bool) {
	for _, s := range sequences {
		if _, ok := m.open[s]; ok {
			delete(m.open, s)
			changed = true
		}
	}
	return changed
}

// expired is what becomes of a lease that has ended without an answer.
func expired(e entry) entry {
	strikes := ledger.StrikesTogether
	if e.Alone {
		strikes = ledger.StrikesAlone
	}
	return entry{State: ledger.Available, Attempt: e.Attempt - 1, Reason: e.Reason, Strikes: min(e.Strikes+strikes, 15)}
}

// deathOf returns why an event must not be delivered any more, or nothing.
func deathOf(e entry) string {
	if e.Strikes >= ledger.MaxStrikes {
		return ledger.ReasonProcessEnded
	}
	return ""
}

func (m *model) hand(c ledger.Claim, s int64, e entry, got *ledger.Claimed) {
	span := ledger.Span{From: s, To: s, Attempt: e.Attempt + 1, Reason: e.Reason, Strikes: e.Strikes, Alone: c.Alone}
	m.lease(c.ID, c.Consumer, c.Expires, s, span)
	if n := len(got.Spans); n > 0 {
		last := &got.Spans[n-1]
		if like := span; last.To == s-1 {
			like.From, like.To = last.From, last.To
			if like == *last {
				last.To = s
				return
			}
		}
	}
	got.Spans = append(got.Spans, span)
}

func (m *model) lease(claim uint64, consumer string, expires, s int64, span ledger.Span) {
	m.open[s] = entry{
		State: ledger.Leased, Attempt: span.Attempt, At: expires, Claim: claim, Consumer: consumer, Reason: span.Reason,
		Strikes: span.Strikes, Alone: span.Alone,
	}
}

func deadAfter(list []ledger.Dead, s int64, attempts int, reason string) []ledger.Dead {
	if n := len(list); n > 0 {
		last := &list[n-1]
		if last.To == s-1 && last.Attempts == attempts && last.Reason == reason {
			last.To = s
			return list
		}
	}
	return append(list, ledger.Dead{From: s, To: s, Attempts: attempts, Reason: reason})
}

func (m *model) holds(r ledger.Ref) bool {
	e, ok := m.open[r.Sequence]
	return ok && e.State == ledger.Leased && e.Claim == r.Claim
}

func (m *model) renew(refs []ledger.Ref, expires int64) []bool {
	held := make([]bool, len(refs))
	for i, r := range refs {
		if held[i] = m.holds(r); held[i] {
			e := m.open[r.Sequence]
			e.At, e.Alone = expires, e.Alone && r.Alone
			m.open[r.Sequence] = e
		}
	}
	return held
}

func (m *model) settle(batch []ledger.Settlement) ledger.Settled {
	got := ledger.Settled{Held: make([]bool, len(batch))}
	type death struct {
		s        int64
		attempts int
		reason   string
	}
	var deaths []death
	for i, item := range batch {
		if !m.holds(item.Ref) || item.Outcome < ledger.Ack || item.Outcome > ledger.Release {
			continue
		}
		got.Held[i] = true
		s, e := item.Sequence, m.open[item.Sequence]
		delete(m.open, s)
		switch item.Outcome {
		case ledger.Ack:
		case ledger.Nack:
			m.open[s] = entry{State: ledger.Available, Attempt: e.Attempt, At: item.NotBefore, Reason: item.Reason}
		case ledger.Reject:
			deaths = append(deaths, death{s, e.Attempt, item.Reason})
		case ledger.Release:
			m.open[s] = entry{State: ledger.Available, Attempt: e.Attempt - 1, At: item.NotBefore, Reason: e.Reason, Strikes: e.Strikes}
		}
	}
	slices.SortFunc(deaths, func(a, b death) int { return cmp.Compare(a.s, b.s) })
	for _, d := range deaths {
		got.Dead = deadAfter(got.Dead, d.s, d.attempts, d.reason)
	}
	return got
}

func (m *model) reopen(sequences ...int64) {
	for _, s := range sequences {
		if s >= 1 && s <= m.cursor {
			m.open[s] = entry{State: ledger.Available}
		}
	}
}

// reopenEach reports whether it was within the bound.
func (m *model) reopenEach(sequences []int64, maxRuns int) bool {
	after := &model{cursor: m.cursor, open: maps.Clone(m.open)}
	after.reopen(sequences...)
	if n := len(after.runs()); maxRuns > 0 && n > maxRuns && n > len(m.runs()) {
		return false
	}
	m.open = after.open
	return true
}

func (m *model) retryNow(sequences []int64) (n int64) {
	const dueAsRetry = 1
	for _, s := range sequences {
		if e := m.open[s]; e.State == ledger.Available && e.Attempt > 0 && e.At > dueAsRetry {
			e.At = dueAsRetry
			m.open[s] = e
			n++
		}
	}
	return n
}

func (m *model) giveUp(sequences []int64) (dead []ledger.Dead) {
	for _, s := range sequences {
		if e := m.open[s]; e.State == ledger.Available {
			delete(m.open, s)
			dead = deadAfter(dead, s, e.Attempt, cmp.Or(e.Reason, ledger.ReasonGivenUp))
		}
	}
	return dead
}

func (m *model) expireAll(now int64) {
	for s, e := range m.open {
		if isSuspect := e.Strikes >= 2; (e.State == ledger.Leased || isSuspect) && e.At > now {
			e.At = now
			m.open[s] = e
		}
	}
}

func (m *model) restore(r ledger.Record) {
	for _, span := range r.Spans {
		for s := span.From; s <= span.To; s++ {
			m.lease(r.Claim, r.Consumer, r.Expires, s, span)
		}
	}
	m.cursor = max(m.cursor, r.After)
}
