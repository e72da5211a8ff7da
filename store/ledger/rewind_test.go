package ledger_test

import (
	"slices"
	"testing"

	"github.com/rheo-go/rheo/store/ledger"
)

func TestRewindForgetsOnlyTheLostEvents(t *testing.T) {
	t.Parallel()
	leased := []int64{1, 2, 3}
	for last := range int64(5) {
		l := ledger.New(0)
		l.Claim(claim(1, 0, 3, high(3)))
		l.Rewind(last)
		cursor := min(last, 3)
		if open := slices.Collect(l.OpenIn(1, 9)); l.Cursor() != cursor || !slices.Equal(open, leased[:cursor]) {
			t.Errorf("after a rewind to %d the cursor is %d, and %v are open", last, l.Cursor(), open)
		}
	}
}
