package memstore_test

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store/memstore"
	"github.com/rheo-go/rheo/store/storekit"
	"github.com/rheo-go/rheo/store/storetest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func config() storetest.Config {
	return storetest.Config{
		UnlimitedWaiting: !testing.Short(),
		Groups:           tier.Topics(),
		Open: func(_ *testing.T, clock storekit.Clock) rheo.Store {
			return memstore.New(&memstore.Options{Clock: clock})
		},
	}
}

func TestConformance(t *testing.T) {
	t.Parallel()
	storetest.Run(t, config())
}

func TestModel(t *testing.T) {
	t.Parallel()
	storetest.RunModel(t, config())
}
