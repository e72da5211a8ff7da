module github.com/rheo-go/rheo/internal/tests/simulation

go 1.25.0

require (
	github.com/rheo-go/rheo v0.0.0-20270109153100-1deb5337a50a
	go.uber.org/goleak v1.3.0
)

replace github.com/rheo-go/rheo => ../../..
