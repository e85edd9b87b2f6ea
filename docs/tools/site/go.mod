module ferroplane.dev/site

go 1.26

require github.com/yuin/goldmark v1.8.8
