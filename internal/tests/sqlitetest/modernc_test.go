//go:build !race

package sqlitetest_test

import _ "modernc.org/sqlite" // the race detector makes it too slow, both to compile and to run
