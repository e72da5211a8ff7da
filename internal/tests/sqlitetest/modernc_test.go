//go:build !race

package sqlitetest_test

import (
	"testing"

	_ "modernc.org/sqlite" // the race detector makes it too slow, both to compile and to run
)

// TestShopWaitsForLock checks the data source name that the documentation recommends. Without a busy_timeout, BeginTx fails at once
// while another connection writes.
func TestShopWaitsForLock(t *testing.T) {
	t.Parallel()
	db, err := openShop(t.Context(), newPath(t))
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	var milliseconds int
	if err := db.QueryRowContext(t.Context(), "PRAGMA busy_timeout").Scan(&milliseconds); err != nil || milliseconds != 5000 {
		t.Errorf("busy_timeout is %d ms, want 5000; %v", milliseconds, err)
	}
}
