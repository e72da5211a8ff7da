package filestore_test

import (
	"context"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/rheo-go/rheo/internal/tests/cutoff"
	"github.com/rheo-go/rheo/store/filestore"
)

// A command is a commit. Only one process can have the directory, so the rival is another goroutine.
func TestCutOff(t *testing.T) {
	t.Parallel()
	config := cutoff.Config{Cutter: new(cutoff.Cutter), Clock: new(cutoff.Clock), WithLargeCalls: true}
	s := filestore.New(t.TempDir(), &filestore.Options{Clock: config.Clock})
	t.Cleanup(func() { _ = s.Close() })
	if err := s.Open(t.Context()); err != nil {
		t.Fatal(err)
	}
	s.OnCommit(func(tx *bbolt.Tx) error {
		config.Cutter.BeforeCommand()
		err := tx.Commit()
		_ = config.Cutter.AfterCommand() // no answer can get lost within a process
		return err
	})
	config.Caller = s
	config.Other = s
	config.AwaitWrites = s.AwaitCommits
	empty := s.CountKeys()
	config.CountRecords = func(context.Context) (n int, err error) {
		for bucket, keys := range s.CountKeys() {
			n += keys - empty[bucket]
		}
		return n, nil
	}
	cutoff.Run(t, config)
}
