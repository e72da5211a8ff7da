package mysqlstore

import (
	"context"

	"github.com/rheo-go/rheo/store/delivery"
)

// FetchWithoutLeaseRows makes a store fetch as it does when it expects no transactions, so that AckTx has to lock the
// ledger. Call it while the store is idle.
func (s *Store) FetchWithoutLeaseRows() {
	m := s.mysql
	m.Engine = delivery.New(func(ctx context.Context, stream, name string, fresh bool) (*delivery.Group, error) {
		g, err := m.findGroup(ctx, stream, name, fresh, m.readGroup)
		if err != nil {
			return nil, err
		}
		return g.delivery.With(storageWithoutRows{&groupStorage{eventSource{g.stream, m.pool}, g}}), nil
	})
}

type storageWithoutRows struct{ *groupStorage }

func (storageWithoutRows) MarksClaim(int) bool { return false }
