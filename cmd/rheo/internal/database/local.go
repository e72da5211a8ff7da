package database

import (
	"context"
	"os"
	"path/filepath"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/filestore"
	"github.com/rheo-go/rheo/store/memstore"
)

type memory struct{}

// Memory returns the database of a memstore.
func Memory() Database { return memory{} }

func (memory) Close(context.Context) error { return nil }

func (memory) Checks() []Check {
	return []Check{durabilityCheck(func(_ context.Context, found *Findings) error {
		found.Addf(Skipped, "A store in memory is for tests. Its events are gone when the process ends.")
		return nil
	})}
}

func (memory) Sandbox(SandboxName) Sandbox {
	nothing := func(context.Context) error { return nil }
	return Sandbox{
		Place: "a new store in memory", OneProcess: true, Create: nothing, Remove: nothing,
		Open: func(clock Clock) rheo.Store { return memstore.New(&memstore.Options{Clock: clock}) },
	}
}

type files struct{ dir string }

// Files returns the database of a filestore. It never opens the store, so another process can keep using it.
func Files(dir string) Database { return files{dir} }

func (files) Close(context.Context) error { return nil }

func (f files) Checks() []Check {
	return []Check{durabilityCheck(func(_ context.Context, found *Findings) error {
		if err := checkFileSystem(found, findExisting(f.dir)); err != nil {
			return err
		}
		found.Otherwisef("The file store syncs to disk on every append.")
		return nil
	})}
}

func (f files) Sandbox(name SandboxName) Sandbox {
	dir := filepath.Join(findExisting(f.dir), string(name))
	return Sandbox{
		Place: "the directory " + dir, OneProcess: true,
		Create: func(context.Context) error { return os.Mkdir(dir, 0o700) },
		Remove: func(context.Context) error { return os.RemoveAll(dir) },
		Open:   func(clock Clock) rheo.Store { return filestore.New(dir, &filestore.Options{Clock: clock}) },
	}
}

// findExisting returns dir or its nearest existing ancestor, which is on the disk where a new store would be created.
func findExisting(dir string) string {
	for {
		if _, err := os.Stat(dir); err == nil || filepath.Dir(dir) == dir {
			return dir
		}
		dir = filepath.Dir(dir)
	}
}
