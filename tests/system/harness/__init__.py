"""What the tests in Python share. README.md lists the modules; env.sh lets Python find them."""
