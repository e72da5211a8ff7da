// This file keeps the manual and its pictures out of the download of the core module. There is no Go code here.
module github.com/rheo-go/rheo/docs

go 1.25.0
