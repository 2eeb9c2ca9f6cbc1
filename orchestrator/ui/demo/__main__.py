"""Runs the demo."""

from codeconvoy.orchestrator.ui.demo.demo import main

if __name__ == "__main__":
    main()
