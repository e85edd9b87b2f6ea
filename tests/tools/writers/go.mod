module ferroplane.dev/writer

go 1.26
