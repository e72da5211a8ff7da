package pgstore_test

import (
	"testing"

	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store/pgstore"
)

func TestStoreFindsOutWhetherNotificationsWork(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	url := testservers.Postgres(t).Database(t)
	hasHints := func(d *database) bool {
		_, hasHints, err := d.store.FindQuiet(t.Context(), nil)
		if err != nil {
			t.Fatal(err)
		}
		return hasHints
	}
	probes, stop := openDatabase(t, url, pgstore.Options{}, nil).store.Notify("")
	defer stop()
	waitForHint(t, "the start of listening", probes)

	here := openDatabase(t, url, pgstore.Options{}, nil)
	await.Until(t, "the store has hints", func() bool { return hasHints(here) })
	if hasHints(openDatabase(t, url, pgstore.Options{WithoutNotify: true}, nil)) {
		t.Error("a store without notifications has hints")
	}
	waitForHint(t, "a probe", probes)
}
