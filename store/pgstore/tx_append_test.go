package pgstore_test

import (
	"context"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/pgstore"
)

// plainInserts counts the events that were stored by the short statement of a busy stream.
type plainInserts struct {
	pgx.Tx
	rows int64
}

func (c *plainInserts) Exec(ctx context.Context, sql string, args ...any) (pgconn.CommandTag, error) {
	tag, err := c.Tx.Exec(ctx, sql, args...)
	c.rows += tag.RowsAffected()
	return tag, err
}

// AppendTx remembers where the row of its stream is. That row can move, and another stream can take its place.
func TestAppendTxFollowsTheRowOfItsStream(t *testing.T) {
	t.Parallel()
	for name, adjust := range queryModes {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := openDatabase(t, newDatabase(t, pgstore.Options{}).url, pgstore.Options{WithoutNotify: true}, adjust)
			orders := d.createStream(t, "orders", 1)
			d.createStream(t, "other", 1)
			appendThree := func(id string) {
				t.Helper()
				tx := &plainInserts{Tx: begin(t, d.pool)}
				for _, e := range []rheo.Event{{}, {}, {ID: id, Metadata: map[string]string{"from": "shop"}}} {
					if err := orders.AppendTx(t.Context(), pgstore.PgxTx(tx), e); err != nil {
						t.Fatal(err)
					}
				}
				commit(t, tx)
				if tx.rows != 2 {
					t.Errorf("%s, the short statement has stored %d events, want all but the first", id, tx.rows)
				}
			}
			appendThree("before")
			runSQL(t, d.url, "UPDATE rheo_streams SET config = config WHERE name = 'orders'")
			runSQL(t, d.url, "VACUUM FULL rheo_streams")
			appendThree("afterwards")
			if ids := d.ids(t, "orders", 0); len(ids) != 6 {
				t.Errorf("the stream has the events %q, want six", ids)
			}
			checkIDs(t, "the other stream", d.ids(t, "other", 0))
		})
	}
}
