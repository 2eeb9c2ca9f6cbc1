"""What codeconvoy knows about the tools of users' projects: one file for each ecosystem."""
