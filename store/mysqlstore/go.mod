module github.com/rheo-go/rheo/store/mysqlstore

go 1.25.0

require (
	github.com/go-sql-driver/mysql v1.11.0
	github.com/rheo-go/rheo v0.0.0-20270110132918-1e8a32eabfa3
	go.uber.org/goleak v1.3.0
)

require filippo.io/edwards25519 v1.2.0 // indirect

replace github.com/rheo-go/rheo => ../..
