"""The nftables and tc rules of network faults, which the drivers for containers and pods share."""
