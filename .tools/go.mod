// The developer's tools, pinned outside of the product's own module.
module github.com/rhumb-lb/rhumb/tools

go 1.26.0

require (
	golang.org/x/exp v0.0.0-20260811152304-ee035b5b010f
	golang.org/x/tools v0.52.0
)

require (
	github.com/google/go-cmp v0.7.0 // indirect
	golang.org/x/mod v0.42.0 // indirect
	golang.org/x/sync v0.24.0 // indirect
)
