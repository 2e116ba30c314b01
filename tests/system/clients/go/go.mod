module driver

go 1.27

require lethe v0.0.0

replace lethe => ../../../../api/clients/go
