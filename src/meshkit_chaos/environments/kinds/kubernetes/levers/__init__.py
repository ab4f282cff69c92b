"""What is done to pods, one means in each module, with its proof and its undo."""
