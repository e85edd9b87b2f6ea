module ferroplane.dev/fairload

go 1.26
