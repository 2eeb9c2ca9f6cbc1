"""C and C++: CMake and Make."""

from codeconvoy.workers.ecosystems.ecosystem import Ecosystem, Purpose, SettingsFile

NATIVE = Ecosystem(
    settings_files=(SettingsFile(Purpose.TASKS, "g?make", r"(?:GNUm|m|M)akefile(?:\.\w+)?|[^/]*\.mk"),),
)
