"""What the tests in Python share. tests/README.md lists the modules; env.sh lets Python find them."""
