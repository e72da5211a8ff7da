package ratestate

import (
	"context"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/rheo-go/rheo/internal/rates"
	"github.com/rheo-go/rheo/store"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// lastSwap remembers the last record that was stored.
type lastSwap struct {
	store.LimitKeeper
	record store.LimitRecord
}

func (l *lastSwap) SwapLimits(_ context.Context, _ store.LimitGroup, swaps []store.LimitSwap) ([]bool, error) {
	l.record = swaps[0].LimitRecord
	return []bool{true}, nil
}

func TestSharedRecordsRarelyChangeTheirExpiry(t *testing.T) {
	t.Parallel()
	keeper := new(lastSwap)
	expiries := make(map[int64]bool)
	for i := range 1000 {
		now := rates.TimeOf(time.Unix(1_800_000_000, 0)).Add(time.Duration(i) * 10 * time.Millisecond)
		if _, err := (Records{Keeper: keeper}).SwapPlaces(t.Context(), &Places{Now: now}); err != nil {
			t.Fatal(err)
		}
		state := rates.State{IdleAt: now}
		for _, record := range []store.LimitRecord{keeper.record, encodeState(groupRecord, state)} {
			expiries[record.Expires] = true
			if record.Expires < int64(now) {
				t.Fatalf("record %d expires at %d, but is needed until %d", record.ID, record.Expires, now)
			}
		}
		key := encodeState(recordID(rates.Key("acme")), state)
		if key.Expires != int64(now) {
			t.Fatalf("a key's record expires at %d, want exactly %d", key.Expires, now)
		}
	}
	if len(expiries) > 3 {
		t.Errorf("ten seconds of swaps have written %d different expiries", len(expiries))
	}
}
