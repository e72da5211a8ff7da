package maintenance

import (
	"context"
	"time"

	"github.com/rheo-go/rheo/internal/retention"
	"github.com/rheo-go/rheo/store"
)

// A trim keeps a copy of each removed event that a group has not finished. A check removes the finished copies.

// keptCheck decides when the trimmer has all copies of a stream checked. Each trim checks only 1,000, and a paused customer can have
// a million. A check of all is due when the trimmer has doubled their number, so finished copies never fill the store. It is also due after a
// minute for each 1,000 copies, and at least once an hour, so they also leave an idle stream.
type keptCheck struct {
	counted   int64 // copies at countedAt
	countedAt time.Time
	added     int64 // by this process since then
	callsLeft int64 // of the check under way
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

// checkSome begins or continues a check, for the time of one turn.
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
