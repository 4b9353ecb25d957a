# Users, ACLs and topics that the nodes apply at each start.
users:
  - name: app
    password_file: /run/secrets/app-password
    tags: [management] # for the console
