package maintenance

import (
	"context"
	"time"

	"github.com/rheo-go/rheo/internal/retention"
	"github.com/rheo-go/rheo/store"
)

// When a trim removes an event that a group has not finished, the store retains a copy (a "kept" event). Checking the
// copies removes those that have since been finished.

// keptCheck decides when to check all of a stream's retained copies. An ordinary trim checks only 1,000 of them, but a
// paused customer can account for a million.
//
// A full check is due when this process has doubled the number of copies, so that finished copies never fill the store.
// To clean up idle streams too, a check is also due after one minute per 1,000 copies, and at least once an hour.
type keptCheck struct {
	counted   int64 // the number of copies at countedAt
	countedAt time.Time
	added     int64 // copies that this process has added since then
	callsLeft int64 // store calls remaining in the current check
}

func (k *keptCheck) noteCopies(n int64) { k.added += n }

func (k *keptCheck) isUnderWay() bool { return k.callsLeft > 0 }

func (k *keptCheck) isDue() bool {
	interval := maxTrimRest
	if n := k.counted + k.added; n > 0 {
		interval = min(interval, time.Duration(retention.CountChecks(n))*time.Minute)
	}
	return k.isUnderWay() || k.added >= max(k.counted, store.KeptPerTrim) || time.Since(k.countedAt) >= interval
}

func (k *keptCheck) checkSome(ctx context.Context, log Log) error {
	began := time.Now()
	if k.callsLeft == 0 {
		n, err := log.CountKept(ctx)
		if err != nil {
			return err
		}
		*k = keptCheck{counted: n, countedAt: began, callsLeft: retention.CountChecks(n)}
	}
	for ; k.callsLeft > 0 && time.Since(began) < maxTrimTime; k.callsLeft-- {
		if err := log.CheckSomeKept(ctx); err != nil {
			return err
		}
	}
	return nil
}
