package dberr

import (
	"fmt"
	"testing"
)

// MySQLError has the name and the field by which go-sql-driver/mysql's error is recognized.
type MySQLError struct{ Number uint16 }

func (e *MySQLError) Error() string { return fmt.Sprint("Error ", e.Number) }

func TestMySQLDisconnects(t *testing.T) {
	t.Parallel()
	for number, want := range map[uint16]bool{1040: true, 1053: true, 4031: true, 1062: false, 1213: false} {
		err := fmt.Errorf("begin: %w", &MySQLError{Number: number})
		if got := IsDisconnected(err); got != want {
			t.Errorf("%v counts as a disconnect: %t, want %t", err, got, want)
		}
	}
}
