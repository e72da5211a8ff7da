package mysqlstore_test

import (
	"testing"

	"github.com/rheo-go/rheo/internal/tests/rowstest"
)

func TestWaitingRows(t *testing.T) {
	t.Parallel()
	p := newProcess(t, newDatabase(t), nil)
	rowstest.Run(t, p.store, func() int64 { return queryValue[int64](t, p.db, "SELECT COUNT(*) FROM rheo_waiting") })
}
