package sqlitetest_test

import (
	"testing"

	"github.com/rheo-go/rheo/internal/tests/rowstest"
)

func TestWaitingRows(t *testing.T) {
	t.Parallel()
	db := settings()[0].open(t, newPath(t))
	_, s := newClient(t, db)
	rowstest.Run(t, s, func() (n int64) {
		if err := db.QueryRowContext(t.Context(), "SELECT count(*) FROM rheo_waiting").Scan(&n); err != nil {
			t.Fatal(err)
		}
		return n
	})
}
