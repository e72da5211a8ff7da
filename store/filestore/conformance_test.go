package filestore_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store/filestore"
	"github.com/rheo-go/rheo/store/storekit"
	"github.com/rheo-go/rheo/store/storetest"
)

func config() storetest.Config {
	return storetest.Config{
		UnlimitedWaiting: !testing.Short(),
		Groups:           tier.Topics(),
		Scale:            tier.Pick(0.1, 1, 1),
		Open: func(t *testing.T, clock storekit.Clock) rheo.Store {
			t.Helper()
			return filestore.New(t.TempDir(), &filestore.Options{Clock: clock})
		},
		Reopen: func(t *testing.T, s rheo.Store, clock storekit.Clock) rheo.Store {
			t.Helper()
			before := s.(*filestore.Store)
			if err := before.Close(); err != nil {
				t.Fatal(err)
			}
			return filestore.New(before.Dir(), &filestore.Options{Clock: clock})
		},
		BackUp: func(t *testing.T, s rheo.Store, clock storekit.Clock) func() rheo.Store {
			t.Helper()
			before, backup := s.(*filestore.Store), t.TempDir()
			copyFiles(t, before.Dir(), backup)
			return func() rheo.Store {
				if err := before.Close(); err != nil {
					t.Fatal(err)
				}
				return filestore.New(backup, &filestore.Options{Clock: clock})
			}
		},
	}
}

// copyFiles copies the files of a directory, without its socket.
func copyFiles(t *testing.T, from, to string) {
	t.Helper()
	entries, err := os.ReadDir(from)
	for i := 0; i < len(entries) && err == nil; i++ {
		if name := entries[i].Name(); entries[i].Type().IsRegular() {
			var content []byte
			if content, err = os.ReadFile(filepath.Join(from, name)); err == nil {
				err = os.WriteFile(filepath.Join(to, name), content, 0o600)
			}
		}
	}
	if err != nil {
		t.Fatal(err)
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
