# Builds and tests the files of a release when its tag is pushed, and publishes them and the image.
name: Release
on:
  push:
    tags: ["v*"]
permissions:
  contents: write
  packages: write
jobs:
  release:
    runs-on: ubuntu-26.04
    timeout-minutes: 180
    env:
      TAG_NAME: ${{ github.ref_name }}
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: The tag is that of VERSION
        run: test "$TAG_NAME" = "v$(cat VERSION)"
      # As in nightly.yml: the tests start containers beside this one.
      - name: Run in Debian 13
        run: >
          docker run --rm --init --network host --workdir "$PWD" --env CI
          --volume "$PWD:$PWD" --volume /var/run/docker.sock:/var/run/docker.sock
          debian:trixie sh -ec '
          apt-get -q update;
          apt-get -q -y install --no-install-recommends git docker-cli docker-buildx;
          git config --global safe.directory "$PWD";
          scripts/install-deps build test;
          make release'
      - name: Publish the image and the files
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          version=$(cat VERSION)
          image=ghcr.io/${GITHUB_REPOSITORY,,}:$version
          echo "$GH_TOKEN" | docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin
          docker tag "lethe:$version" "$image"
          docker push "$image"
          gh release create "$TAG_NAME" build/release/* --verify-tag --title "Lethe $version" \
              --notes "The image is \`$image\`. CHANGELOG.md describes this version and its files."
