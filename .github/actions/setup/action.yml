name: Set up the tests
description: Installs Go and the database servers. The tests then run without root.
runs:
  using: composite
  steps:
    - uses: actions/setup-go@v6
      with:
        go-version: "1.26.x"
        cache-dependency-path: "**/go.sum"
    - name: Install the servers
      shell: bash
      run: |
        echo "$CONDA/condabin" >>"$GITHUB_PATH"
        echo "RHEO_TEST_CHROMIUM=$(command -v google-chrome)" >>"$GITHUB_ENV"
        echo "RHEO_TEST_REQUIRE_MONGO=1" >>"$GITHUB_ENV"
        sudo bash .ci/servers packages
