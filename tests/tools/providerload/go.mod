module ferroplane.dev/providerload

go 1.26
