package ledger_test

import "github.com/rheo-go/rheo/store/ledger"

// keyClaim is a claim of a group that limits how many events of a key are leased.
type keyClaim struct {
	*model
	ledger.Claim
	held    map[uint64]int  // by key
	taken   map[uint64]bool // keys of which this claim has leased or hidden an event
	left    int
	dead    int
	waiting int
	got     ledger.Claimed
}

func (m *model) claimByKey(c ledger.Claim) ledger.Claimed {
	k := &keyClaim{model: m, Claim: c, held: make(map[uint64]int), taken: make(map[uint64]bool), left: c.Max}
	if c.Alone {
		k.left = 1
	}
	for s := int64(1); s <= m.cursor; s++ {
		if e := m.open[s]; e.State != ledger.Leased || e.At <= c.Now {
			continue
		}
		key, known := c.Keys.Of(s)
		if !known {
			return ledger.Claimed{KeyUnknown: true}
		}
		k.held[key]++
	}
	if k.takeOpen() && !c.Alone {
		k.takeNew()
	}
	return k.got
}

// takeOpen reports whether new events may follow.
func (k *keyClaim) takeOpen() bool {
	due := k.Now
	if k.Alone {
		due += ledger.SuspectDelay
	}
	for s := int64(1); s <= k.cursor; s++ {
		e, ok := k.open[s]
		if !ok || e.State == ledger.Leased && e.At > k.Now {
			continue
		}
		key, known := k.Keys.Of(s)
		k.got.KeyUnknown = !known
		if !known || k.left == 0 {
			k.endLeases(s)
			return false
		}
		isFree := key == 0 || k.held[key] < max(k.Keys.Limit, 1)
		if e.At <= due && !isFree {
			k.got.KeyWaits, k.got.Blocked = true, ledger.ExtendRanges(k.got.Blocked, s)
		}
		if e.At > due || !isFree {
			k.pass(s, key, e)
			continue
		}
		k.takeDue(s, key, e)
	}
	return k.left > 0
}

func (k *keyClaim) takeDue(s int64, key uint64, e entry) {
	before := e
	if e.State == ledger.Leased {
		e = expired(e)
	}
	reason := deathOf(e)
	suspect := e.Strikes >= ledger.SuspectStrikes
	switch {
	case reason != "" && k.dead < ledger.MaxDeadPerClaim:
		k.dead++
		delete(k.open, s)
		k.got.Dead = deadAfter(k.got.Dead, s, e.Attempt, reason)
	case reason == "" && suspect && !k.Alone && k.taken[key]:
		k.got.KeyWaits = true
		k.pass(s, key, before)
	case reason == "" && suspect && !k.Alone:
		e.At, k.got.Suspect = k.Now+ledger.SuspectDelay, true
		k.open[s] = e
		k.wait(key)
		if k.Keys.Limit == 0 && key != 0 {
			k.taken[key] = true
		}
	case reason == "" && suspect == k.Alone:
		k.lease(s, key, e)
	default:
		k.pass(s, key, before)
	}
}

// pass leaves an event as it is. But if its lease has expired, and the claim has taken an earlier event of its key, the lease ends.
func (k *keyClaim) pass(s int64, key uint64, e entry) {
	if e.State == ledger.Leased && k.taken[key] {
		k.open[s] = expired(e)
	}
	k.wait(key)
}

func (k *keyClaim) lease(s int64, key uint64, e entry) {
	k.left--
	k.hand(k.Claim, s, e, &k.got)
	if k.Keys.Limit > 0 {
		k.held[key]++
	} else if key != 0 {
		k.taken[key] = true
	}
}

func (k *keyClaim) wait(key uint64) {
	k.waiting++
	if k.Keys.Limit == 0 {
		k.held[key]++
	}
}

// endLeases ends leases from a sequence on that have expired, if the claim has an earlier event of their key.
func (k *keyClaim) endLeases(from int64) {
	for s := from; s <= k.cursor && len(k.taken) > 0; s++ {
		e, ok := k.open[s]
		if !ok || e.State != ledger.Leased || e.At > k.Now {
			continue
		}
		if key, known := k.Keys.Of(s); !known || k.taken[key] {
			k.open[s] = expired(e)
		}
	}
}

func (k *keyClaim) takeNew() {
	if k.First-1 > k.cursor {
		k.got.Missed = k.First - 1 - k.cursor
		k.missed, k.cursor = k.missed+k.got.Missed, k.First-1
	}
	selected := make(map[int64]bool)
	through := k.High
	if k.Selection != nil {
		if k.Selection.After > k.cursor {
			return
		}
		through = k.Selection.Through
		for _, r := range k.Selection.Ranges {
			for s := r.From; s <= r.To; s++ {
				selected[s] = true
			}
		}
	}
	passed := k.cursor
	for s := k.cursor + 1; s <= through; s++ {
		if k.Selection != nil && !selected[s] {
			continue
		}
		if k.left == 0 || k.MaxRuns > 0 && len(k.runs()) >= k.MaxRuns {
			return
		}
		k.got.Unselected += s - 1 - passed
		k.cursor = s - 1
		key, known := k.Keys.Of(s)
		if !known {
			k.got.KeyUnknown = true
			return
		}
		k.cursor, passed = s, s
		if key == 0 || k.held[key] < max(k.Keys.Limit, 1) {
			k.lease(s, key, entry{})
			continue
		}
		k.open[s] = entry{State: ledger.Available}
		k.wait(key)
		k.got.KeyWaits = true
		if n := len(k.got.Behind); n > 0 && k.got.Behind[n-1].To == s-1 {
			k.got.Behind[n-1].To = s
		} else {
			k.got.Behind = append(k.got.Behind, ledger.Range{From: s, To: s})
		}
	}
	if k.Selection != nil && through > passed {
		k.got.Unselected += through - passed
		k.cursor = through
	}
}
