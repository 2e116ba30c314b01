module lethe

go 1.27
