package sqlitetest_test

import "github.com/mattn/go-sqlite3"

var (
	mattnDriver   = &sqlite3.SQLiteDriver{}
	errBrokenDisk = sqlite3.Error{Code: sqlite3.ErrIoErr, ExtendedCode: sqlite3.ErrIoErrFsync}
)
