package boltstore_test

import (
	"path/filepath"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/examples/boltstore"
	"github.com/rheo-go/rheo/store/kvstore"
	"github.com/rheo-go/rheo/store/storekit"
	"github.com/rheo-go/rheo/store/storetest"
)

// testStore remembers its database, so that the suite can open it again.
type testStore struct {
	*kvstore.Store
	db *bbolt.DB
}

func openStore(t *testing.T, file string, clock storekit.Clock) rheo.Store {
	t.Helper()
	db, err := bbolt.Open(file, 0o600, &bbolt.Options{NoSync: true}) // only for tests
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close() })
	return testStore{boltstore.New(db, clock.Now), db}
}

var config = storetest.Config{
	Open: func(t *testing.T, clock storekit.Clock) rheo.Store {
		t.Helper()
		return openStore(t, filepath.Join(t.TempDir(), "shop.db"), clock)
	},
	Reopen: func(t *testing.T, s rheo.Store, clock storekit.Clock) rheo.Store {
		t.Helper()
		db := s.(testStore).db
		file := db.Path()
		db.Close()
		return openStore(t, file, clock)
	},
	Join: func(_ *testing.T, s rheo.Store, clock storekit.Clock) rheo.Store {
		return boltstore.New(s.(testStore).db, clock.Now)
	},
}

func TestConformance(t *testing.T) { storetest.Run(t, config) }

func TestModel(t *testing.T) { storetest.RunModel(t, config) }
