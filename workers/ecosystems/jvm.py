"""Java and Kotlin: Maven and Gradle."""

from codeconvoy.workers.ecosystems.ecosystem import Ecosystem, Purpose, SettingsFile

JVM = Ecosystem(
    settings_files=(
        SettingsFile(
            Purpose.TESTS,
            "mvnw?",
            r"pom\.xml",
            pattern=r"(?s)<artifactId>maven-(?:surefire|failsafe)-plugin<.*?</plugin>"
            r"|<(?:skipTests|maven\.test\.[\w.]+)>[^<]*",
        ),
        SettingsFile(
            Purpose.TESTS,
            "gradlew?",
            r"build\.gradle(?:\.kts)?",
            pattern=r"\b(?:ignoreFailures|excludeTestsMatching|excludeTags|test\.enabled|test\.onlyIf)\b.*",
        ),
    ),
    suppressions=(r"(@Suppress(?:Warnings)?)\(([^)]*)",),
)
