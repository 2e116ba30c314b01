# The parts of `make release-check`, side by side, and the coverage. A developer runs a job with its command, after
# `scripts/install-deps` with its groups.
name: Nightly
on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  # Each RocksDB that the build accepts. This fails when Debian testing gets a newer one: see "Another RocksDB" in
  # src/store/README.md.
  rocksdb:
    strategy:
      fail-fast: false
      matrix:
        suite: [bookworm, trixie, testing]
    runs-on: ubuntu-26.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v7
      - run: make platform-check SUITE=${{ matrix.suite }} GOALS="demo rocksdb-check"
  nightly:
    name: ${{ matrix.command }}
    strategy:
      fail-fast: false
      matrix:
        include:
          # As root, so this runs what ci.yml skips.
          - { command: make test test-all, groups: ci go }
          - { command: make year, groups: test test-all }
          - { command: make soak-cluster }
          - { command: make soak-sim }
          - { command: make soak-mutants }
          - { command: make soak-suites, groups: ci go }
          - { command: make soak-address }
          - { command: make soak-thread }
          # Five minutes for each fuzzer.
          - { command: make fuzz SECONDS=300, groups: fuzz }
          - { command: make rocksdb rocksdb-check ROCKSDB=release }
          - { command: make deb-check LETHE_NO_SKIP=1, groups: test test-all }
          # The image, Compose and Kubernetes.
          - { command: make docker-check LETHE_NO_SKIP=1, groups: test test-all docker go }
          # All files of a release.
          - { command: make release, groups: test }
          - { command: make bench-check, groups: bench go }
          - { command: make coverage, groups: rclone-newest }
          - { command: make tidy clang-check }
    runs-on: ubuntu-26.04
    timeout-minutes: 350
    steps:
      - uses: actions/checkout@v7
        # Tests of upgrades build the last release.
        with: { fetch-depth: 0 }
      # Tests of disks and networks need privileges. Tests of packages start containers beside this one, so it has the
      # engine, the network and the paths of the runner.
      - name: Run in Debian 13
        run: >
          docker run --rm --init --privileged --network host --workdir "$PWD" --env CI --env WERROR=1
          --env GOTOOLCHAIN=auto
          --volume "$PWD:$PWD" --volume /tmp:/tmp --volume /dev:/dev --volume /var/run/docker.sock:/var/run/docker.sock
          debian:trixie sh -ec '
          apt-get -q update;
          apt-get -q -y install --no-install-recommends git docker-cli docker-buildx;
          git config --global safe.directory "$PWD";
          scripts/install-deps build ${{ matrix.groups }};
          ${{ matrix.command }}'
      - name: Let the runner read the results
        if: always()
        run: sudo chown -R "$USER" .
      - uses: actions/upload-artifact@v7
        if: always()
        with:
          name: results-${{ strategy.job-index }}
          if-no-files-found: ignore
          path: |
            build/test-logs
            build*/cluster
            build/year
            build*/found
            build/fuzz/crash-*
            build-coverage/report
