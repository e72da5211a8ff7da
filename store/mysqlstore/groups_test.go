package mysqlstore_test

import (
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store/mysqlstore"
)

// If a call waited for the open transaction, the test would never end.
func TestUnchangedStartWaitsForNoLock(t *testing.T) {
	dsn := newDatabase(t)
	start := func() *process {
		p := newProcess(t, dsn, nil)
		_, err := p.stream.EnsureGroup(t.Context(), "filtered", &rheo.GroupConfig{Revision: 1, Filter: rheo.Filter{Types: []string{"paid"}}})
		noError(t, err)
		return p
	}
	p := start()
	noError(t, p.appendInTx(rheo.Event{}).Commit())
	repair := beginTx(t, p.db)
	for _, table := range []string{"streams", "partitions", "groups", "ledgers"} {
		execSQL(t, repair, "SELECT * FROM rheo_"+table+" FOR UPDATE")
	}
	start()
}

func TestTimeoutMentionsLocks(t *testing.T) {
	tier.Ordinary(t)
	dsn := newDatabase(t)
	execSQL(t, beginTx(t, newProcess(t, dsn, nil).db), "SELECT * FROM rheo_streams FOR UPDATE")
	s := mysqlstore.New(openPool(t, dsn+"?readTimeout=500ms"), nil)
	defer func() { noError(t, s.Close()) }()
	err := s.EnsureGroup(t.Context(), "orders", "new", rheo.GroupConfig{}, []int64{0, 0})
	checkError(t, err, rheo.ErrUnavailable, "wait for a lock")
}
