package kvstore_test

import (
	"context"
	"testing"

	"github.com/rheo-go/rheo/internal/tests/cutoff"
	"github.com/rheo-go/rheo/store/kvstore"
)

// stoppedDB has a stop before each transaction.
type stoppedDB struct {
	db     kvstore.DB
	cutter *cutoff.Cutter
}

func (s stoppedDB) View(ctx context.Context, run func(kvstore.Tx) error) error {
	s.cutter.BeforeCommand()
	return s.db.View(ctx, run)
}

func (s stoppedDB) Update(ctx context.Context, run func(kvstore.Tx) error) error {
	s.cutter.BeforeCommand()
	return s.db.Update(ctx, run)
}

func TestPairs(t *testing.T) {
	t.Parallel()
	cutter := new(cutoff.Cutter)
	config := cutoff.PairConfig{Stopper: cutter, Clock: new(cutoff.Clock)}
	db := newDB(config.Clock)
	config.First.Store = kvstore.New(stoppedDB{db, cutter}, nil)
	config.Second.Store = kvstore.New(db, nil)
	cutoff.RunPairs(t, config)
}
