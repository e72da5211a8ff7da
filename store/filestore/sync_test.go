package filestore_test

import (
	"errors"
	"testing"

	"github.com/rheo-go/rheo"
	"go.etcd.io/bbolt"
)

// A killed process loses nothing that the operating system has, so no kill test notices a missing sync. This test
// checks instead that an append is committed before it is confirmed, and that bbolt is set to sync that commit.
func TestAppendIsSyncedBeforeItIsConfirmed(t *testing.T) {
	t.Parallel()
	s := newStore(t, 1, rheo.GroupConfig{})
	for _, directory := range []string{"new", "reopened"} {
		synced := make(chan struct{}, 1)
		s.OnCommit(func(tx *bbolt.Tx) error {
			if tx.DB().NoSync || tx.DB().NoGrowSync {
				return commitUnless(errors.New("bbolt would not sync this commit"), tx)
			}
			err := tx.Commit()
			select {
			case synced <- struct{}{}:
			default:
			}
			return err
		})
		_, err := s.stream.Append(t.Context(), rheo.Event{})
		s.must(err)
		if len(synced) == 0 {
			t.Errorf("in a %s directory, an append was confirmed before its commit", directory)
		}
		s = s.crash()
	}
}
