package storekit

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/ledger"
	"github.com/rheo-go/rheo/store/waiting"
)

// This file gives up events in any state, also while a handler works on them. store/ledger/give_up.go explains how the
// handler is stopped.

// ErrGivenUp is the result of a renewal or an acknowledgement for an event that was given up in flight; see [store.GiveUpInFlight].
var ErrGivenUp = fmt.Errorf("%w: %w", rheo.ErrStaleLease, store.ErrGivenUp)

// GiveUpInFlight is [RepairWithRows] for the action [store.GiveUpInFlight], which needs the time. After an error, the ledger is of no use.
func GiveUpInFlight(ctx context.Context, l *ledger.Ledger, source waiting.Source, ranges []store.Range, now time.Time) (Repaired, error) {
	repaired, err := RepairWithRows(ctx, l, source, store.GiveUp, ranges, l.Cursor())
	if err != nil {
		return Repaired{}, err
	}
	stopping, dead := l.GiveUpLeases(LedgerRanges(ranges), now.UnixMicro())
	repaired.Count += stopping
	for _, d := range dead {
		repaired.Count += d.To - d.From + 1
	}
	repaired.Dead = append(repaired.Dead, dead...)
	slices.SortFunc(repaired.Dead, func(a, b ledger.Dead) int { return cmp.Compare(a.From, b.From) })
	return repaired, nil
}
